//! Tests that default options learn from a part of real data sets. `examples/accuracy.rs` gives
//! full results.

use verdict_engines::{Dataset, DatasetOptions, FeatureSelection};
use verdict_test_support::test_data;
use verdict_training::{TrainOptions, row_hash, train};

/// Trains on some rows and returns accuracy and area under the ROC curve on others.
fn learn(
    file: &str,
    label: &str,
    text: &[&str],
    features: FeatureSelection,
    epochs: u32,
) -> (f64, f64) {
    let options = DatasetOptions {
        label: Some(label.to_owned()),
        text: text.iter().map(|&name| name.to_owned()).collect(),
        features,
        ..DatasetOptions::default()
    };
    let dataset = Dataset::from_csv(&std::fs::read(test_data(file)).unwrap(), &options).unwrap();
    let train_part = dataset.filter(|_, row| row_hash(row, 9).is_multiple_of(8));
    let test_part = dataset.filter(|_, row| row_hash(row, 9) % 8 == 1);
    let options = TrainOptions { epochs_max: Some(epochs), ..TrainOptions::default() };
    let model = train(&train_part, &options, &mut |_| ()).unwrap().model;
    let report = model.evaluate(&test_part).unwrap();
    (report.accuracy, report.auc.unwrap())
}

#[test]
#[ignore = "needs sms_spam in VERDICT_TESTDATA"]
fn spam_is_learnt_from_500_messages() {
    let (accuracy, area) = learn("sms_spam/sms.csv", "label", &["text"], FeatureSelection::None, 8);
    assert!(accuracy > 0.95 && area > 0.97, "{accuracy} {area}");
}

#[test]
#[ignore = "needs phishing_url in VERDICT_TESTDATA"]
fn phishing_is_learnt_from_1000_addresses_with_features() {
    let (accuracy, area) =
        learn("phishing_url/urls.csv", "label", &["URL"], FeatureSelection::All, 4);
    assert!(accuracy > 0.9 && area > 0.96, "{accuracy} {area}");
}

#[test]
#[ignore = "needs credit_default in VERDICT_TESTDATA"]
fn credit_risk_is_learnt_from_3000_clients() {
    let label = "default.payment.next.month";
    let file = "credit_default/clients.csv";
    let (accuracy, area) = learn(file, label, &[], FeatureSelection::All, 4);
    assert!(accuracy > 0.78 && area > 0.72, "{accuracy} {area}");
}
