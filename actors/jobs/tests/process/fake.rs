//! A learning function whose behaviour the name of the task selects.

use verdict_config::Code;
use verdict_config::definition::{LearningMethod, LearningReport};
use verdict_engines::ModelFiles;
use verdict_jobs::{JobError, Output};
use verdict_learning::Task;
use verdict_learning::set::TrainingSet;
use verdict_training::{Progress, Store, TrainHost};

/// A text of every row, which no file and no error may contain.
pub const PRIVATE: &str = "private-cell";

pub fn learn(
    task: &Task,
    mut files: ModelFiles,
    set: &TrainingSet,
    host: &mut dyn TrainHost,
) -> Result<Output, JobError> {
    let rows = serde_json::to_vec(&set.rows).unwrap();
    match task.name.as_str() {
        "echo" => {
            host.stage("copying");
            host.progress(Progress { step: 2, steps_max: 2, ..Progress::default() });
            (0..2).for_each(|_| host.note("a note".to_owned()));
            files.insert("rows".to_owned(), rows);
        }
        "resume" => match host.load(Store::Checkpoint, "state") {
            Some(state) => drop(files.insert("state".to_owned(), state)),
            None => {
                assert!(host.is_checkpoint_due());
                host.save(Store::Checkpoint, "state", &rows);
                host.save(Store::Cache, PRIVATE, &rows);
                assert_eq!(host.load(Store::Checkpoint, "state"), Some(rows));
                wait(host);
            }
        },
        "threads" => {
            let names: Vec<String> = std::env::vars().map(|(name, _)| name).collect();
            host.note(format!("{} {}", rayon::broadcast(|_| ()).len(), names.join(" ")));
            wait(host);
        }
        "memory" => {
            host.stage("allocating");
            let _memory = std::hint::black_box(vec![1_u8; 128 << 20]);
            wait(host);
        }
        "disk" => {
            host.save(Store::Cache, "large", &vec![1; 600 << 10]);
            (0..3).for_each(|key| {
                host.save(Store::Checkpoint, &key.to_string(), &vec![1; 400 << 10])
            });
        }
        "fail" => {
            return Err(JobError::Failed {
                code: Code::TrainingData,
                detail: "no rows".to_owned(),
            });
        }
        "panic" => panic!("{PRIVATE}"),
        "abort" => std::process::abort(),
        _ => wait(host),
    }
    let (method, report) = (LearningMethod::default(), LearningReport::default());
    Ok(Output { method, report, suspicions: Vec::new(), model: Some(files) })
}

fn wait(host: &mut dyn TrainHost) -> ! {
    host.stage("waiting");
    loop {
        std::thread::park();
    }
}
