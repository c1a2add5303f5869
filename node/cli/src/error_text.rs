//! Error messages for operators. They describe errors of the operating system and of parsers in
//! plain words.

pub use verdict_config::error_messages::{
    plain_io_error as io, plain_json_error_at as json, plain_library_error as library,
    without_numbers,
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_error_numbers_are_removed() {
        let text = "a: No space left on device (os error 28). Then: x (os error 111)".to_owned();
        assert_eq!(without_numbers(text), "a: No space left on device. Then: x");
        assert_eq!(without_numbers("open (os error ".to_owned()), "open (os error ");
    }

    #[test]
    fn error_messages_have_no_library_terms() {
        let check = |text: &str, part: &str| {
            let error = serde_json::from_str::<Vec<u8>>(text).unwrap_err();
            let found = json(&error);
            assert!(found.contains(part) && !found.contains("EOF"), "{found}");
        };
        check("[1,", "the text ends");
        check("[1 2]", "line 1, column");
        check("{}", "expected a list");
        let error = std::fs::read("/no/such/file").unwrap_err();
        assert!(!io(&error).contains("os error"));
    }
}
