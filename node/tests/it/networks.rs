//! Networks of layers and distillation, through the command line.

use std::process::Command;

use serde_json::Value as Json;

#[test]
fn a_network_file_is_checked_then_trained_and_its_model_teaches_another() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    let run = |arguments: &str, status: i32| -> Json {
        let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
        command
            .args(arguments.split(' '))
            .args(["--data", "rows.csv", "--label", "label", "--json"]);
        let output = command.current_dir(folder.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let rows = (0..80).map(|id| format!("win cash now {id},spam\nsee you at home {id},ham\n"));
    write("rows.csv", &format!("text,label\n{}", rows.collect::<String>()));
    let train = "train --text text --network layers --network-file net.txt --vocabulary bpe \
                 --epochs 3 --out large";

    write("net.txt", "embedding width=16\nattention heads=3\npooling\n");
    let fault = &run(train, 3)["faults"][0];
    assert!(fault["file"] == "net.txt" && fault["line"] == 2, "{fault}");
    assert!(!folder.path().join("large/model.json").exists());

    write("net.txt", "embedding width=16\nattention heads=2\npooling\n");
    let teacher = run(train, 0);
    assert_eq!(teacher["report"]["network"], "layers");
    let student = run("train --text text --network cnn --teacher large --epochs 1 --out small", 0);
    assert_eq!(student["report"]["distillation"]["teacher"], teacher["content_hash"]);
    assert_eq!(student["report"]["distillation"]["agreement"], 1.0);
    assert_eq!(run("eval --model small", 0)["accuracy"], 1.0);
}
