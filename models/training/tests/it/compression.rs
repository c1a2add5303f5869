//! Quantization, half precision and pruning of encoders.

use verdict_engines::{Dataset, EncoderOptions, Model};
use verdict_stats::random::SeededRandom;
use verdict_training::compression::{CompressionOptions, CompressionReport, compress};

use crate::encoders::{folder, imported, row};

const INT8: CompressionOptions<'_> =
    CompressionOptions { int8: true, half: false, corpus: None, agreement_min: 0.0 };

fn sentences(seed: u64) -> Dataset {
    const WORDS: [&str; 8] = ["win", "cash", "casino", "bread", "refund", "fox", "Zebra!", "42"];
    let mut random = SeededRandom::new(seed, 0);
    let rows = (0..200).map(|_| row(&[[(); 5].map(|()| WORDS[random.below(8)]).join(" ")]));
    Dataset { rows: rows.collect(), ..Dataset::default() }
}

fn compressed(name: &str, options: &CompressionOptions<'_>) -> (Model, Model, CompressionReport) {
    let model = imported(&folder(name), None, EncoderOptions::default());
    let (small, report) =
        compress(&model, &model.to_files(), &sentences(1), options, &mut |_, _, _| ()).unwrap();
    (model, Model::from_files(&small.to_files()).unwrap(), report)
}

#[test]
fn int8_stays_near_f32_on_new_rows_and_is_independent_of_the_batch() {
    for name in ["bert", "distilbert", "roberta", "modernbert"] {
        let (model, small, report) = compressed(name, &INT8);
        assert_eq!((small.engine(), report.layers_in_f32.len()), ("packed_int8", 0));
        assert_eq!(small.manifest().parent, Some(verdict_engines::content_hash(&model.to_files())));
        let rows = sentences(2).rows;
        let [exact, found] = [&model, &small].map(|model| model.predict(&rows).unwrap());
        let errors = exact.iter().zip(&found).map(|(a, b)| (a.scores[0] - b.scores[0]).abs());
        let largest = errors.fold(0.0, f32::max);
        assert!(largest > 0.0 && largest < 0.03, "{name}: {largest}");
        assert_eq!(small.predict(&rows[7..8]).unwrap()[0], found[7]);
        let again = compress(&small, &small.to_files(), &sentences(1), &INT8, &mut |_, _, _| ());
        assert!(again.unwrap_err().to_string().contains("int8 already"));
    }
}

#[test]
fn the_layer_that_int8_harms_stays_in_f32() {
    // Two units are never active, so their huge weights change nothing. In int8 they take all levels.
    let mut files = folder("bert_embedding");
    let bytes = files.get_mut("model.safetensors").unwrap();
    let (length, header) = safetensors::SafeTensors::read_metadata(bytes).unwrap();
    let mut set = |name: &str, at: usize, value: f32| {
        let start = header.info(&format!("encoder.layer.1.{name}")).unwrap().data_offsets.0;
        bytes[8 + length + start + 4 * at..][..4].copy_from_slice(&value.to_le_bytes());
    };
    for (unit, sign) in [(0, 1.0), (1, -1.0)] {
        set("intermediate.dense.bias", unit, -30.0);
        (0..32).for_each(|output| set("output.dense.weight", output * 40 + unit, sign * 1e5));
    }
    let model = imported(&files, None, EncoderOptions::default());
    let [plain, careful] = [0.0, 0.99].map(|agreement_min| {
        let options = CompressionOptions { agreement_min, ..INT8 };
        compress(&model, &files, &sentences(1), &options, &mut |_, _, _| ()).unwrap().1
    });
    assert!(plain.agreement < 0.99 && careful.agreement >= 0.99, "{plain:?} {careful:?}");
    assert_eq!(careful.layers_in_f32, ["encoder.layer.1.output.dense"]);
}

#[test]
fn half_precision_nearly_halves_the_folder() {
    let options = CompressionOptions { int8: false, half: true, ..INT8 };
    let (_, small, report) = compressed("bert_embedding", &options);
    assert_eq!((small.engine(), report.agreement), ("packed_f32", 1.0));
    assert!(report.bytes_after * 10 < report.bytes_before * 6, "{report:?}");
}

#[test]
fn a_pruned_vocabulary_gives_the_same_bits_on_its_corpus_and_spells_other_words() {
    let corpus = sentences(3).rows;
    for name in ["bert", "roberta", "modernbert"] {
        let options = CompressionOptions { int8: false, corpus: Some(&corpus), ..INT8 };
        let (model, small, report) = compressed(name, &options);
        assert!(report.vocabulary_after < report.vocabulary_before, "{report:?}");
        assert_eq!(small.predict(&corpus).unwrap(), model.predict(&corpus).unwrap());
        let [before, after] = [&model, &small]
            .map(|model| model.encoder().unwrap().tokenize("the bakery and", None).unwrap().len());
        assert!(after > before, "{name}: {before} {after}");
    }
}
