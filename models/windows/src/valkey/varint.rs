//! Integers in groups of seven bits (LEB128). A time takes six bytes here, and nine in bincode.

const MORE: u8 = 0x80;

pub(super) fn put(bytes: &mut Vec<u8>, mut number: u128) {
    while number >= u128::from(MORE) {
        bytes.push(number as u8 | MORE);
        number >>= 7;
    }
    bytes.push(number as u8);
}

pub(super) fn take<T: TryFrom<u128>>(bytes: &mut &[u8]) -> Option<T> {
    let mut number = 0;
    for shift in (0..u128::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u128::from(byte & !MORE) << shift;
        if byte < MORE {
            return T::try_from(number).ok();
        }
    }
    None
}

/// Writes the sign into the lowest bit, so that small negative numbers stay short.
pub(super) fn put_signed(bytes: &mut Vec<u8>, number: i128) {
    put(bytes, ((number << 1) ^ (number >> 127)).cast_unsigned());
}

pub(super) fn take_signed<T: TryFrom<i128>>(bytes: &mut &[u8]) -> Option<T> {
    let stored: u128 = take(bytes)?;
    T::try_from((stored >> 1).cast_signed() ^ -(stored & 1).cast_signed()).ok()
}

/// Reads eight bytes. A hash has no shorter form.
pub(super) fn take_word(bytes: &mut &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?))
}
