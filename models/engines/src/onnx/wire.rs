//! Reader of the Protocol Buffers wire format. It borrows from the file and allocates nothing.
//!
//! The reader of `rten-onnx` allocates the length that a field claims, recurses without a limit, and
//! drops tensors of strings.

use super::Result;

const CORRUPTED: &str = "the file is truncated or corrupted: export the model again";

/// Value of a field.
#[derive(Clone, Copy)]
pub enum Field<'a> {
    Integer(i64),
    /// A string, a message, a packed list, or one number of 4 or 8 bytes.
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    pub fn integer(self) -> Result<i64> {
        match self {
            Self::Integer(value) => Ok(value),
            Self::Bytes(_) => Err(CORRUPTED.to_owned()),
        }
    }

    pub fn bytes(self) -> Result<&'a [u8]> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            Self::Integer(_) => Err(CORRUPTED.to_owned()),
        }
    }

    pub fn text(self) -> Result<&'a str> {
        std::str::from_utf8(self.bytes()?).map_err(|_| CORRUPTED.to_owned())
    }

    /// Returns the largest number of list entries that the field can hold.
    pub const fn entries_max(self) -> usize {
        match self {
            Self::Integer(_) => 1,
            Self::Bytes(bytes) => bytes.len(),
        }
    }

    /// Appends one integer, or a packed list of them.
    pub fn append_integers(self, list: &mut Vec<i64>) -> Result<()> {
        match self {
            Self::Integer(value) => list.push(value),
            Self::Bytes(mut bytes) => {
                while !bytes.is_empty() {
                    list.push(read_varint(&mut bytes).ok_or(CORRUPTED)? as i64);
                }
            }
        }
        Ok(())
    }

    /// Returns the numbers and values of the fields of a message. An error is the last item.
    pub fn fields(self) -> Result<impl Iterator<Item = Result<(u64, Field<'a>)>>> {
        let mut rest = self.bytes()?;
        Ok(std::iter::from_fn(move || {
            (!rest.is_empty()).then(|| {
                read_field(&mut rest).ok_or_else(|| {
                    rest = &[];
                    CORRUPTED.to_owned()
                })
            })
        }))
    }

    /// Returns the last field of a message that has a number.
    pub fn find(self, wanted: u64) -> Result<Option<Self>> {
        self.fields()?.try_fold(None, |found, field| {
            field.map(|(number, field)| if number == wanted { Some(field) } else { found })
        })
    }
}

/// Decodes numbers of `N` bytes each.
pub fn decode<const N: usize, T>(bytes: &[u8], convert: impl Fn([u8; N]) -> T) -> Result<Vec<T>> {
    let (numbers, rest) = bytes.as_chunks::<N>();
    ensure!(rest.is_empty(), "{CORRUPTED}");
    Ok(numbers.iter().copied().map(convert).collect())
}

fn read_field<'a>(bytes: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
    let key = read_varint(bytes).filter(|key| key >> 3 != 0)?;
    let length = match key & 7 {
        0 => return Some((key >> 3, Field::Integer(read_varint(bytes)? as i64))),
        1 => 8,
        2 => usize::try_from(read_varint(bytes)?).ok()?,
        5 => 4,
        _ => return None,
    };
    Some((key >> 3, Field::Bytes(bytes.split_off(..length)?)))
}

fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
