//! Heads over a tiny random encoder: folders, the cache, levels, distances and neighbours.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use verdict_config::model::{ModelRow, ModelValue};
use verdict_engines::{
    Dataset, DatasetOptions, Embedder, FeatureSelection, Grouping, Lane, Level, Model,
    NEIGHBOUR_COLUMN, NeuralError, Pooling, TextEncoder,
};
use verdict_stats::random::SeededRandom;
use verdict_training::{
    HeadOptions, ModelCard, Store, TrainHost, TrainOptions, planned_manifest, train_with,
};

/// Host with its storage in memory.
#[derive(Default)]
pub struct MemoryHost {
    pub stored: BTreeMap<(Store, String), Vec<u8>>,
    pub notes: Vec<String>,
    pub stages: Vec<String>,
    /// The training must stop in the first stage with this text.
    pub stop_in: Option<&'static str>,
}

impl TrainHost for MemoryHost {
    fn stage(&mut self, stage: &str) {
        self.stages.push(stage.to_owned());
    }

    fn note(&mut self, note: String) {
        self.notes.push(note);
    }

    fn should_stop(&self) -> bool {
        self.stop_in.zip(self.stages.last()).is_some_and(|(text, stage)| stage.contains(text))
    }

    fn load(&mut self, store: Store, key: &str) -> Option<Vec<u8>> {
        self.stored.get(&(store, key.to_owned())).cloned()
    }

    fn save(&mut self, store: Store, key: &str, bytes: &[u8]) {
        self.stored.insert((store, key.to_owned()), bytes.to_vec());
    }
}

/// Generates trades. Only the amount tells the codes 21 and 22 apart.
fn trades(rows: usize, seed: u64) -> Dataset {
    let kinds = [
        ("11", "bread bakery"),
        ("12", "coffee cakes"),
        ("21", "casino games"),
        ("22", "casino games"),
        ("31", "card payment"),
        ("32", "cash refund"),
        ("2x", "lazy dog jumps"),
    ];
    let filler = ["the", "and", "online", "quick", "home", "now", "please", "sells", "you"];
    let mut random = SeededRandom::new(seed, 0);
    let mut file = String::from("text,amount,code\n");
    for _ in 0..rows {
        let (code, words) = kinds[random.below(kinds.len())];
        let amount = random.below(50) + if code == "22" { 500 } else { 0 };
        let [first, last] = [(); 2].map(|()| filler[random.below(filler.len())]);
        file.push_str(&format!("{first} {words} {last},{amount},{code}\n"));
    }
    let options = DatasetOptions {
        label: Some("code".into()),
        text: vec!["text".into()],
        features: FeatureSelection::All,
        ..DatasetOptions::default()
    };
    Dataset::from_csv(file.as_bytes(), &options).unwrap()
}

pub fn encoder() -> TextEncoder {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/encoders/bert_embedding");
    let read = |name: &str| (name.to_owned(), std::fs::read(format!("{folder}/{name}")).unwrap());
    TextEncoder::from_files(
        &["config.json", "tokenizer.json", "model.safetensors"].map(read).into(),
    )
    .unwrap()
}

fn options() -> TrainOptions {
    let head = HeadOptions {
        fine_tune: false,
        from_titles: false,
        titles: None,
        encoder: Some(encoder().into()),
        neighbours: true,
        levels: vec![Level { name: "sector".into(), grouping: Grouping::Prefix(1) }],
        outlier_label: Some("2x".into()),
        in_scope_share: Some(0.9),
    };
    TrainOptions { head, validation_share: 0.3, epochs_max: Some(4), ..TrainOptions::default() }
}

static MODEL: LazyLock<Model> = LazyLock::new(|| {
    let options = TrainOptions { refit: false, ..options() };
    train_with(&trades(700, 1), &options, &mut MemoryHost::default()).unwrap().model
});

fn row(text: &str) -> ModelRow {
    vec![ModelValue::Text(text.to_owned()), ModelValue::Number(20.0)]
}

/// Checks that rows give the same bits in a batch, and alone in the model read from its folder.
pub fn assert_same_bits(model: &Model, rows: &[ModelRow]) {
    let read = Model::from_files(&model.to_files()).unwrap();
    assert!(read.to_files() == model.to_files());
    let alone: Vec<_> = rows.chunks(1).flat_map(|row| read.predict(row).unwrap()).collect();
    assert_eq!(alone, model.predict(rows).unwrap());
}

/// Changes bytes of some files. The folder must be refused, or give finite scores or an error.
pub fn mutate(model: &Model, names: &[&str], row: &ModelRow) {
    let (original, mut random, mut refused) = (model.to_files(), SeededRandom::new(3, 0), 0);
    for round in 0..300 {
        let mut files = original.clone();
        let bytes = files.get_mut(names[round % names.len()]).unwrap();
        let digits: Vec<usize> =
            (0..bytes.len().min(3_000)).filter(|at| bytes[*at].is_ascii_digit()).collect();
        let anywhere = random.below(bytes.len());
        match digits.get(random.below(2 * digits.len() + 1)) {
            Some(at) => bytes[*at] = b"0123456789e-"[random.below(12)],
            None => bytes[anywhere] = random.bits() as u8,
        }
        let Ok(model) = Model::from_files(&files) else {
            refused += 1;
            continue;
        };
        for output in model.predict(std::slice::from_ref(row)).unwrap_or_default() {
            assert!(output.scores.iter().all(|score| (0.0..=1.0).contains(score)), "round {round}");
        }
        drop(model.explain(row, 1, 3));
    }
    assert!((1..300).contains(&refused), "{refused}");
}

#[test]
fn a_head_joins_texts_and_columns_and_keeps_the_wanted_share_in_scope() {
    let test = trades(700, 2);
    let outputs = MODEL.predict(&test.rows).unwrap();
    let scope = MODEL.measure_scope(&test, &outputs, MODEL.outlier_label()).unwrap();
    assert_eq!(MODEL.manifest().labels, ["11", "12", "21", "22", "31", "32"]);
    assert!(scope.in_scope_accuracy > Some(0.98), "{scope:?}");
    assert!(scope.out_of_scope_recall > Some(0.98), "{scope:?}");
    assert!((0.83..0.97).contains(&scope.in_scope_kept.unwrap()), "{scope:?}");
    let distance = MODEL.predict(&[row("zzz 0123 ? xq")]).unwrap()[0].ood_distance;
    assert!(distance.map(f64::from) > MODEL.manifest().ood_threshold);
}

#[test]
fn a_head_costs_its_tokens_and_gives_the_same_bits_everywhere() {
    assert_eq!(MODEL.lane(), Lane::Encoder);
    assert_eq!(MODEL.prepare(&row("the bread bakery")).unwrap().cost().units, 5);
    let mut rows = trades(70, 3).rows;
    rows.extend([row(""), row(&"é bread ".repeat(900)), vec![ModelValue::Missing; 2]]);
    assert_same_bits(&MODEL, &rows);
    assert!(MODEL.predict(&[Vec::new()]).is_err());
}

#[test]
fn the_cache_serves_known_texts_of_other_files_and_never_changes_the_model() {
    let mut host = MemoryHost { stop_in: Some("network"), ..MemoryHost::default() };
    let stopped = train_with(&trades(100, 1), &options(), &mut host);
    assert_eq!(stopped.err(), Some(NeuralError::Interrupted));
    host.stop_in = None;
    let mut longer = trades(101, 1);
    longer.rows[100] = row("a new text");
    longer.rows.reverse();
    longer.labels.reverse();
    let cached = train_with(&longer, &options(), &mut host).unwrap();
    assert_eq!(cached.report.tables[0].rows[0][0], "1");
    let fresh = train_with(&longer, &options(), &mut MemoryHost::default()).unwrap();
    assert!(cached.model.to_files() == fresh.model.to_files());
}

#[test]
fn a_level_is_the_sum_of_its_labels_and_also_measures_unknown_codes() {
    let test = Dataset::for_model(
        b"text,amount,code\nbread cakes,20,19\n",
        MODEL.manifest(),
        Some("code"),
    )
    .unwrap();
    let outputs = MODEL.predict(&test.rows).unwrap();
    let scores = &outputs[0].scores;
    assert_eq!(MODEL.levels()[0].best_group(scores), ("1", (scores[0] + scores[1]).min(1.0)));
    assert!((scores.iter().sum::<f32>() - 1.0).abs() < 1e-5);
    assert_eq!(MODEL.measure_levels(&test, &outputs)[0].accuracy, 1.0);
}

#[test]
fn words_and_the_nearest_training_rows_explain_a_label() {
    let row = row("the bread bakery now");
    let parts = MODEL.explain(&row, 0, 20).unwrap();
    assert!([Some([4, 9]), Some([10, 16])].contains(&parts[0].span), "{parts:?}");
    let nearest = &MODEL.neighbours(&row, 2).unwrap()[0];
    assert!(nearest.label == "11" && nearest.text.contains("bread bakery"), "{nearest}");
    let vote = parts.iter().find(|part| part.feature == nearest.to_string()).unwrap();
    assert!(vote.column == NEIGHBOUR_COLUMN && vote.value > 0.0);

    let mut options = options();
    options.head.neighbours = false;
    let model = train_with(&trades(100, 1), &options, &mut MemoryHost::default()).unwrap().model;
    let has_text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).contains("bread bakery");
    assert!(!model.to_files().values().any(has_text));
}

#[test]
fn faulty_options_of_a_head_are_refused_before_training() {
    let check = |change: &dyn Fn(&mut HeadOptions), expected: &str| {
        let mut options = options();
        change(&mut options.head);
        let error = planned_manifest(&trades(100, 1), &options).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    };
    let table = |rows: &[(&str, &str)]| {
        let rows = rows.iter().map(|&(key, group)| (key.to_owned(), group.to_owned()));
        Level { name: "kind".into(), grouping: Grouping::Table(rows.collect()) }
    };
    check(&|head| head.outlier_label = Some("none".into()), "no row has the label `none`");
    check(&|head| head.in_scope_share = Some(f64::NAN), "0.8 to 1");
    check(&|head| head.levels[0].grouping = Grouping::Prefix(3), "`11` has no prefix of 3");
    check(&|head| head.levels.push(table(&[("1", "a")])), "no group for the label `21`");
    let crossing = table(&[("1", "a"), ("12", "b"), ("2", "b"), ("3", "b")]);
    check(&|head| head.levels.push(crossing.clone()), "is in both `a` and `b`");
    check(&|head| head.encoder = None, "--neighbours");
}

#[test]
fn corrupted_folders_of_heads_never_panic() {
    let names = ["features.json", "weights.safetensors", "neighbours.json", "model.json"];
    mutate(&MODEL, &names, &row("bread"));
    let mut files = MODEL.to_files();
    files.remove("encoder/tokenizer.json");
    assert!(Model::from_files(&files).unwrap_err().to_string().contains("encoder/tokenizer.json"));
}

#[test]
fn one_title_for_each_code_gives_a_model_that_reads_long_texts() {
    let columns = DatasetOptions {
        label: Some("code".into()),
        text: vec!["title".into()],
        ..DatasetOptions::default()
    };
    let read = |rows: &str| Dataset::from_csv(format!("code,title\n{rows}").as_bytes(), &columns);
    let titles = read("11,bread bakery\n12,casino games\n21,card payment\n").unwrap();
    let texts = read("11,the bread bakery\n12,casino games now\n21,quick card payment\n").unwrap();
    for levels in [Vec::new(), options().head.levels] {
        let head = HeadOptions {
            encoder: Some(encoder().into()),
            from_titles: true,
            levels,
            ..HeadOptions::default()
        };
        let options = TrainOptions { head, ..TrainOptions::default() };
        verdict_training::check_data(&titles, &options).unwrap();
        let trained = train_with(&titles, &options, &mut MemoryHost::default()).unwrap().model;
        let model = Model::from_files(&trained.to_files()).unwrap();
        assert_eq!(model.outputs(&texts.rows).unwrap(), trained.outputs(&texts.rows).unwrap());
        assert!(model.evaluate(&texts).unwrap().metrics().contains(&("accuracy", 1.0)));
        let page = "bread ".repeat(2 * encoder().settings.max_tokens);
        assert!(!model.encoder().unwrap().tokenize(&page, None).unwrap().is_cut());

        // The card explains only short texts.
        let long = "bread ".repeat(100);
        let pages = read(&format!("11,{long}\n12,casino {long}\n")).unwrap();
        assert!(ModelCard::importances(&model, &pages, &[]).is_empty());
        assert!(!ModelCard::importances(&model, &texts, &[]).is_empty());
    }
}

fn read_texts(rows: &str) -> Dataset {
    let columns = DatasetOptions {
        label: Some("code".into()),
        text: vec!["text".into()],
        ..DatasetOptions::default()
    };
    Dataset::from_csv(format!("code,text\n{rows}").as_bytes(), &columns).unwrap()
}

#[test]
fn labels_correct_titles_and_a_code_without_labels_remains() {
    let titles = read_texts("11,bread bakery\n12,casino games\n21,card payment\n");
    // The random encoder barely separates these texts: 40 labels are too few, and 100 outweigh a title.
    let rows = (0..30)
        .map(|number| format!("11,casino coffee cakes {number}\n12,sports betting {number}\n"));
    let labelled = read_texts(&rows.collect::<String>());
    let texts = read_texts("11,casino coffee cakes\n12,sports betting\n21,card payment\n");

    for levels in [Vec::new(), options().head.levels] {
        let head = HeadOptions {
            encoder: Some(encoder().into()),
            from_titles: true,
            titles: Some(titles.clone().into()),
            levels,
            ..HeadOptions::default()
        };
        let options = TrainOptions { head, ..TrainOptions::default() };
        let trained = train_with(&labelled, &options, &mut MemoryHost::default()).unwrap();
        let model = trained.model;

        assert!(trained.report.validation.unwrap().accuracy > 0.9);
        assert_eq!(model.evaluate(&texts).unwrap().accuracy, 1.0);
        assert_eq!(model.manifest().format, 5);
        assert_same_bits(&model, &texts.rows);
        mutate(&model, &["features.json", "weights.safetensors"], &texts.rows[0]);

        let outputs = model.predict(&read_texts("11,bread bakery\n12,no comment\n").rows).unwrap();
        let distances = outputs.iter().map(|output| output.ood_distance.map(f64::from));
        let are_outside = distances.map(|distance| distance > model.manifest().ood_threshold);
        assert_eq!(Vec::from_iter(are_outside), [false, true]);
    }
}

#[test]
fn a_new_head_pools_as_its_encoder_does_and_a_stored_one_keeps_the_mean() {
    let mut encoder = encoder();
    encoder.settings.pooling = Pooling::Cls;
    let first_token = encoder.embed(&[&encoder.tokenize("bread", None).unwrap()]).unwrap().concat();
    let earlier = Embedder::Native { encoder: encoder.clone(), pooling: Pooling::Mean };

    for (embedder, is_new) in [(encoder.into(), true), (earlier, false)] {
        let mut options = options();
        options.head.encoder = Some(embedder);
        let trained = train_with(&trades(100, 1), &options, &mut MemoryHost::default()).unwrap();
        let files = trained.model.to_files();
        let model = Model::from_files(&files).unwrap();

        let read = &model.head().unwrap().encoder;
        let pools = read.pools(&[&read.prepare("bread").unwrap()]).unwrap().concat();
        assert_eq!(pools.ends_with(&first_token), is_new);
        assert_eq!(model.manifest().format == 5, is_new);
        assert_eq!(String::from_utf8_lossy(&files["features.json"]).contains("pooling"), is_new);
    }
}
