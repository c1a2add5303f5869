//! Training of a text classifier whose folder is small enough to ship inside the program.
//!
//! `cargo run -p verdict-training --example small_model -- DATA TEXT_COLUMN NGRAMS OUT`
//!
//! `DATA` is a CSV file with the column `label`. The default bag network stores about 300 bytes for
//! each n-gram. This one has a single narrow member beside the linear path, and stores about 70 for 20 labels.
//! `scripts/train-demo-models` calls it.

use std::error::Error;
use std::path::Path;

use verdict_engines::{Dataset, DatasetOptions, FeatureSelection};
use verdict_training::{Network, Recipe, TrainOptions, train};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [data, text, ngrams, out] = &arguments[..] else {
        return Err("give the arguments DATA TEXT_COLUMN NGRAMS OUT".into());
    };
    let out = Path::new(out);
    let columns = DatasetOptions {
        label: Some("label".to_owned()),
        text: vec![text.clone()],
        features: FeatureSelection::None,
        ..DatasetOptions::default()
    };
    let dataset = Dataset::from_csv(&std::fs::read(data)?, &columns)
        .map_err(|faults| format!("{data}: {faults:?}"))?;
    let usual = Recipe::choose(Network::NgramMlp, dataset.label_names.len(), dataset.rows.len());
    let recipe = Recipe {
        members: 1,
        hidden: 8,
        linear: true,
        epochs_max: 4,
        ngrams_max: ngrams.parse()?,
        ..usual
    };
    let name = out.file_name().ok_or("OUT has no name")?.to_string_lossy().into_owned();
    let options = TrainOptions { name, recipe: Some(recipe), ..TrainOptions::default() };
    let trained = train(&dataset, &options, &mut |_| ())?;
    std::fs::create_dir_all(out)?;
    for (path, bytes) in trained.model.to_files() {
        std::fs::write(out.join(path), bytes)?;
    }
    Ok(())
}
