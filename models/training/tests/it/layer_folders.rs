//! Networks of layers against PyTorch, and their files as untrusted input.

use burn::tensor::Device;
use verdict_config::model::{ModelRow, ModelValue};
use verdict_engines::{DataSizes, Lane, Model, ModelFiles, NetworkFile, layer_reference_logits};
use verdict_stats::calibration::softmax;
use verdict_stats::random::SeededRandom;

const FIXTURES: [&str; 4] = ["cnn", "lstm", "gru", "transformer"];
const SIZES: DataSizes = DataSizes { vocabulary: 1_000, tokens: 1_024, features: 0, labels: 3 };

/// Returns a folder of `scripts/fixtures/layers.py`, rows, and PyTorch's logits of them.
fn fixture(name: &str) -> (ModelFiles, Vec<ModelRow>, Vec<f32>) {
    let folder = format!("{}/tests/fixtures/layers/{name}", env!("CARGO_MANIFEST_DIR"));
    let read = |file: &str| std::fs::read(format!("{folder}/{file}")).unwrap();
    let files = ["model.json", "features.json", "network.txt", "weights.safetensors"];
    let expected: Vec<(String, Vec<f32>)> = serde_json::from_slice(&read("expected.json")).unwrap();
    let rows = expected.iter().map(|(text, _)| vec![ModelValue::Text(text.clone())]).collect();
    let logits = expected.into_iter().flat_map(|(_, logits)| logits).collect();
    (files.map(|file| (file.to_owned(), read(file))).into(), rows, logits)
}

fn assert_near(name: &str, found: &[f32], expected: &[f32]) {
    assert_eq!(found.len(), expected.len(), "{name}");
    let is_near = found.iter().zip(expected).all(|(left, right)| (left - right).abs() < 1e-5);
    assert!(is_near, "{name}: {found:?} {expected:?}");
}

#[test]
fn the_padded_module_and_the_engine_equal_pytorch() {
    for name in FIXTURES {
        let (files, rows, mut expected) = fixture(name);
        for device in [Device::flex(), Device::flex().autodiff()] {
            assert_near(name, &layer_reference_logits(&files, &rows, &device).unwrap(), &expected);
        }
        let outputs = Model::from_files(&files).unwrap().predict(&rows).unwrap();
        let scores: Vec<f32> = outputs.into_iter().flat_map(|output| output.scores).collect();
        expected.chunks_mut(3).for_each(|logits| softmax(logits, 1.0));
        assert_near(name, &scores, &expected);
    }
}

#[test]
fn a_row_has_the_same_bits_in_any_batch_and_costs_its_tokens() {
    for name in FIXTURES {
        let (files, rows, _) = fixture(name);
        let model = Model::from_files(&files).unwrap();
        let alone: Vec<_> = rows.chunks(1).flat_map(|row| model.predict(row).unwrap()).collect();
        assert_eq!(model.predict(&rows).unwrap(), alone);
        assert_eq!(
            [1, 2, 4].map(|row| model.prepare(&rows[row]).unwrap().cost().units),
            [1, 2, 12]
        );
        assert_eq!(model.lane(), Lane::Encoder);
        assert!(model.prepare(&vec![ModelValue::Number(1.0)]).is_err());
        assert!(model.prepare(&Vec::new()).is_err() && model.explain(&rows[0], 3, 1).is_err());
    }
}

#[test]
fn faults_of_a_network_file_name_their_line() {
    let cases = [
        ("# nothing", "1:1", "no layer"),
        ("embedding width=8\n\n  conv filters=3", "3:3", "`conv` is not a layer"),
        ("embedding", "1:1", "needs `width=`"),
        ("embedding width=8 size=3", "1:19", "no setting `size`"),
        ("embedding width=8 width=8", "1:19", "twice"),
        ("embedding width=8\ndropout rate=NaN", "2:9", "0 to 0.9"),
        ("embedding width=1000000000000", "1:11", "1 to 4096"),
        ("dense width=8", "1:1", "`embedding` must come before"),
        ("embedding width=8\nembedding width=8", "2:1", "only the first"),
        ("embedding width=8\r\nattention heads=3\r\npooling", "2:1", "do not divide"),
        ("embedding width=8\npooling\nrecurrent width=4", "3:1", "an earlier `pooling`"),
        ("embedding width=8\nnorm", "2:1", "add `pooling`"),
        ("embedding width=4096\nconvolution filters=4096 windows=15", "2:1", "weights"),
        ("embedding width=4096\ndense width=4096\npooling", "2:1", "multiplications"),
        ("embedding width=64\nattention heads=64\npooling", "2:1", "intermediate values"),
        (&"norm\n".repeat(65), "65:1", "at most 64 layers"),
        (&" ".repeat(70_000), "1:1", "at most 65536 bytes"),
    ];
    for (text, place, message) in cases {
        let fault = match NetworkFile::parse("net", text.as_bytes()) {
            Ok(file) => file.count_weights(SIZES).unwrap_err().to_string(),
            Err(faults) => faults[0].to_string(),
        };
        assert!(fault.starts_with(&format!("net:{place}:")) && fault.contains(message), "{fault}");
    }
    let file = NetworkFile::parse("net", b"embedding width=8 # small\npooling").unwrap();
    assert_eq!(file.count_weights(SIZES), Ok(1_000 * 8 + 9 * 3));
    assert!(file.count_weights(DataSizes { features: usize::MAX, ..SIZES }).is_err());
}

#[test]
fn a_folder_whose_files_disagree_is_refused() {
    for (file, old, new, message) in [
        ("network.txt", "width=6", "width=600", "layers.0.tokens.weight"),
        ("network.txt", "positions=true", "", "uses `layers.0.positions.weight`"),
        ("network.txt", "heads=2", "heads=4", "network.txt: line 2"),
        ("features.json", ": 12", ": 1000000000000", "out of range"),
        ("features.json", "[\"a\", \"##b\"]", "[\"a\", \"b\"]", "merge"),
        ("features.json", "[UNK]", "x", "reserved"),
    ] {
        let (mut files, ..) = fixture("transformer");
        let changed = String::from_utf8_lossy(&files[file]).replace(old, new);
        files.insert(file.to_owned(), changed.into_bytes());
        let error = Model::from_files(&files).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn no_mutation_of_a_folder_causes_a_panic() {
    let mut random = SeededRandom::new(1, 0);
    for name in FIXTURES {
        let (original, rows, _) = fixture(name);
        let mut accepted = 0;
        for _ in 0..1_000 {
            let mut files = original.clone();
            let bytes = files.values_mut().nth(random.below(4)).unwrap();
            let (place, source) = (random.below(bytes.len()), random.below(bytes.len()));
            match random.below(4) {
                0 => bytes[place] = random.bits() as u8,
                1 => bytes[place] = bytes[source],
                2 => bytes.insert(place, b"09#\n=,"[source % 6]),
                _ => drop(bytes.drain(place.min(source)..place)),
            }
            let outputs = Model::from_files(&files).and_then(|model| model.predict(&rows));
            accepted += usize::from(outputs.is_ok());
            assert!(outputs.iter().flatten().flat_map(|row| &row.scores).all(|p| p.is_finite()));
        }
        assert!((1..1_000).contains(&accepted), "{accepted}");
    }
}
