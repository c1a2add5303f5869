//! The size of a JSON body, counted in one pass without a parser, which would already take the memory.

/// The deepest list that counts as items. The data of a tensor is at depth 4.
const DEPTH_MAX: usize = 8;
/// The memory of a parsed value with its name.
const VALUE_BYTES: usize = 128;
/// A text is in the body, the parsed request, the record and the response.
const TEXT_COPIES: usize = 4;

/// What a body has. The counts of invalid JSON are rough, and its handler rejects it.
#[derive(Debug)]
pub(super) struct BodySize {
    bytes: usize,
    values: usize,
    /// The length of the longest list.
    pub items: usize,
    pub lines: usize,
}

impl BodySize {
    pub(super) fn measure(body: &[u8]) -> Self {
        let mut size = Self { bytes: body.len(), values: 1, items: 1, lines: 1 };
        // For each depth, the elements of the open list so far. An object has `None`.
        let mut lengths = [None::<usize>; DEPTH_MAX];
        let mut depth = 0usize;
        let mut in_text = false;
        let mut is_escaped = false;

        for byte in body {
            match byte {
                // No text has a line break, so a broken line of NDJSON does not hide the next ones.
                b'\n' => {
                    size.lines += 1;
                    in_text = false;
                    is_escaped = false;
                }
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = true,
                b'"' => in_text = !in_text,
                _ if in_text => {}
                b'[' | b'{' => {
                    size.values += 1;
                    depth += 1;
                    if let Some(length) = lengths.get_mut(depth) {
                        *length = (*byte == b'[').then_some(1);
                    }
                }
                b']' | b'}' => depth = depth.saturating_sub(1),
                b',' => {
                    size.values += 1;
                    if let Some(Some(length)) = lengths.get_mut(depth) {
                        *length += 1;
                        size.items = size.items.max(*length);
                    }
                }
                _ => {}
            }
        }
        size
    }

    /// Estimates the memory that the batch takes from its parsing to its response.
    pub(super) const fn memory_bytes(&self, item_bytes: usize) -> usize {
        self.items * item_bytes + self.values * VALUE_BYTES + self.bytes * TEXT_COPIES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_list_has_the_items() {
        for (body, items) in [
            (r#"{"items":[{"a":1,"b":2,"c":3},{"d":[]}]}"#, 2),
            (r#"{"items":["a,\",b","[,,"]}"#, 2),
            (r#"{"inputs":[{"shape":[3,1],"data":[1,2,3]}]}"#, 3),
            ("]]],,[[[[[[[[[[,,", 1),
        ] {
            assert_eq!(BodySize::measure(body.as_bytes()).items, items, "{body}");
        }
    }
}
