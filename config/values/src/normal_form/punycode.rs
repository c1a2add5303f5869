//! The ASCII form of an international domain name, by RFC 3492.

const DIGITS: &[u8; BASE] = b"abcdefghijklmnopqrstuvwxyz0123456789";
const LABEL_CHARS_MAX: usize = 63;
// The parameters of section 5.
const BASE: usize = 36;
const THRESHOLD_MAX: usize = 26;
const SKEW: usize = 38;
const FIRST_DAMP: usize = 700;
const FIRST_BIAS: usize = 72;
const FIRST_CODE: usize = 128;

/// Encodes the text between two dots of a host.
pub(super) fn encode_label(label: &str) -> String {
    if label.is_ascii() || label.chars().count() > LABEL_CHARS_MAX {
        return label.to_owned();
    }

    let mut encoded: String = label.chars().filter(char::is_ascii).collect();
    let mut done = encoded.len();
    encoded.extend((done > 0).then_some('-'));

    let codes = || label.chars().map(|letter| letter as usize);
    let mut lowest = FIRST_CODE;
    let mut bias = FIRST_BIAS;
    let mut damp = FIRST_DAMP;
    let mut delta = 0;
    while let Some(next) = codes().filter(|code| *code >= lowest).min() {
        delta += (next - lowest) * (done + 1);
        for code in codes() {
            delta += usize::from(code < next);
            if code == next {
                push_number(&mut encoded, delta, bias);
                done += 1;
                bias = adapt_bias(delta / damp, done);
                damp = 2;
                delta = 0;
            }
        }

        delta += 1;
        lowest = next + 1;
    }
    format!("xn--{encoded}")
}

fn push_number(encoded: &mut String, mut number: usize, bias: usize) {
    let mut step = BASE;
    loop {
        let threshold = step.saturating_sub(bias).clamp(1, THRESHOLD_MAX);
        let Some(rest) = number.checked_sub(threshold) else { break };
        encoded.push(char::from(DIGITS[threshold + rest % (BASE - threshold)]));
        number = rest / (BASE - threshold);
        step += BASE;
    }
    encoded.push(char::from(DIGITS[number]));
}

const fn adapt_bias(damped: usize, done: usize) -> usize {
    let mut delta = damped + damped / done;
    let mut bias = 0;
    while delta > (BASE - 1) * THRESHOLD_MAX / 2 {
        delta /= BASE - 1;
        bias += BASE;
    }
    bias + BASE * delta / (delta + SKEW)
}
