//! Encoders through burn-wgpu against the CPU. `scripts/verify-gpu` runs this.

#![cfg(test)]

use std::path::Path;

use verdict_config::model::DeviceChoice;
use verdict_engines::backend::{Backend, BackendOptions};
use verdict_engines::{ModelFiles, TextEncoder, Tokens};

/// Enough for two batch sizes in each bucket. A software driver would take long to warm up more.
const CALL_TOKENS_MAX: usize = 768;
const DIFFERENCE_MAX: f32 = 1e-5;

fn read_folder(folder: &Path) -> ModelFiles {
    let mut files = ModelFiles::new();
    for entry in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_file() {
            files.insert(name, std::fs::read(entry.path()).unwrap());
            continue;
        }

        for (inner, bytes) in read_folder(&entry.path()) {
            files.insert(format!("{name}/{inner}"), bytes);
        }
    }
    files
}

/// Embeds enough short texts for a large and a small call, and longer ones for other buckets.
fn embed_samples(encoder: &TextEncoder) -> Vec<f32> {
    let short = (0..50).map(|amount| format!("Refund {amount} euros to my card"));
    let long = [0, 2, 40].map(|count| "The café in Zürich charged me twice. ".repeat(count));
    let texts: Vec<Tokens> =
        short.chain(long).map(|text| encoder.tokenize(&text, None).unwrap()).collect();

    encoder.embed(&texts.iter().collect::<Vec<_>>()).unwrap().concat()
}

#[test]
#[ignore = "needs the pretrained encoder in TEST_ENCODER"]
fn minilm_on_the_gpu_equals_the_cpu() {
    let folder = std::env::var("TEST_ENCODER").expect("TEST_ENCODER names the folder of MiniLM");
    let files = read_folder(Path::new(&folder));
    let on_cpu = TextEncoder::from_files(&files).unwrap();
    let expected = embed_samples(&on_cpu);
    assert_eq!(on_cpu.engine(), "packed_f32");

    let options = BackendOptions {
        call_tokens_max: CALL_TOKENS_MAX,
        report_fallback: |reason| panic!("{reason}"),
    };
    Backend::select(DeviceChoice::Gpu(0), options).unwrap();
    let on_gpu = TextEncoder::from_files(&files).unwrap();
    let found = embed_samples(&on_gpu);
    assert_eq!(on_gpu.engine(), "wgpu");

    assert_eq!(found.len(), expected.len());
    for (found, expected) in found.iter().zip(expected) {
        assert!((found - expected).abs() < DIFFERENCE_MAX, "{found} in place of {expected}");
    }
}
