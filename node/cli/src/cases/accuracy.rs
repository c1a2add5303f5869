//! The target accuracy of a flow in the report of its queue.

use verdict_decisions::accuracy::{ClassifierAccuracy, FlowAccuracy};

use crate::output::Output;

pub(super) fn print(accuracy: &FlowAccuracy, output: &Output) {
    let FlowAccuracy { flow, target, labels, waiting, labels_missing, classifiers } = accuracy;
    output.print(format!(
        "\nFlow {flow} wants an accuracy of {target}. Labels in its random sample: {labels}. \
         Sampled cases that wait: {waiting}."
    ));
    if classifiers.is_empty() {
        output.print(format!(
            "The model answers nothing: at least {labels_missing} labels are missing."
        ));
    }

    for classifier in classifiers {
        let ClassifierAccuracy { models, unknown_codes, without_code, list_length, .. } =
            classifier;
        output.print(format!("{models} {}.", describe(classifier)));
        if let Some(length) = list_length {
            output.print(format!("Its short lists have {length:.1} labels on average."));
        }
        if *unknown_codes > 0 {
            output.warn(format!(
                "{unknown_codes} codes of reviewers are no labels of {models}, and count as errors: \
                 {:?}. A second case corrects a code: `verdict cases open --unit`",
                classifier.unknown_examples
            ));
        }
        if *without_code > 0 {
            output.warn(format!(
                "reviewers gave {without_code} sampled cases no code. An answer to them counts as an \
                 error, and short lists promise nothing for such texts"
            ));
        }
    }
}

fn describe(classifier: &ClassifierAccuracy) -> String {
    let thresholds = classifier.thresholds;
    match (thresholds.threshold.zip(classifier.accuracy), thresholds.labels_missing) {
        (Some((threshold, accuracy)), _) => format!(
            "answers {:.1} %, from the confidence {threshold}, with accuracy {accuracy} in the sample",
            100.0 * thresholds.answered_share
        ),
        (None, Some(missing)) => format!("answers nothing: about {missing} labels are missing"),
        (None, None) => {
            "answers nothing, and more labels would not help: lower the target, or retrain"
                .to_owned()
        }
    }
}
