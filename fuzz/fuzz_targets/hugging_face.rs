//! A Hugging Face folder with a part of one file replaced.
#![no_main]

use verdict_engines::ModelFiles;
use verdict_training::import::{ImportOptions, import};

macro_rules! fixture {
    ($($name:literal),+) => {
        [$(($name.to_owned(), include_bytes!(
            concat!("../../models/training/tests/fixtures/encoders/distilbert/", $name)
        ).to_vec())),+]
    };
}

// The importer catches panics of `tokenizers`. The fuzzer's hook would abort before that.
libfuzzer_sys::fuzz_target!(init: drop(std::panic::take_hook()), |bytes: &[u8]| {
    let [file, low, high, length, new @ ..] = bytes else { return };
    let mut files = fixture!("config.json", "tokenizer.json", "model.safetensors");
    let old = &mut files[usize::from(*file) % 3].1;
    let start = usize::from(u16::from_le_bytes([*low, *high])) % old.len();
    let end = old.len().min(start + usize::from(*length));
    old.splice(start..end, new.iter().copied());
    let _ = import(&ModelFiles::from(files), &ImportOptions::default());
});
