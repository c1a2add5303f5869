//! Tests of restores from a file, and of interrupted recoveries.

use super::*;

#[test]
fn an_interrupted_recovery_never_removes_the_only_log_folder() {
    let folder = tempfile::tempdir().unwrap();
    let (raft, recovered) = (folder.path().join("raft"), folder.path().join("raft.recovered"));
    std::fs::create_dir(&recovered).unwrap();
    std::fs::write(recovered.join("mark"), "new").unwrap();
    clean_up_interrupted_recovery(&raft, &recovered).unwrap();
    assert_eq!(std::fs::read(raft.join("mark")).unwrap(), b"new");
    assert!(!recovered.exists());

    std::fs::create_dir(&recovered).unwrap();
    clean_up_interrupted_recovery(&raft, &recovered).unwrap();
    assert!(raft.join("mark").exists() && !recovered.exists());
    clean_up_interrupted_recovery(&raft, &recovered).unwrap();
}

#[test]
fn an_invalid_backup_is_reported_and_creates_no_state() {
    let folder = tempfile::tempdir().unwrap();
    let mut settings = Settings::default();
    let data_dir = folder.path().join("data");
    settings.node.data_dir = data_dir.display().to_string();
    let file = folder.path().join("loans.csv");
    let refused = restore(&file, &settings, false).unwrap_err();
    assert!(refused.contains("loans.csv cannot be read: there is no such file"), "{refused}");
    assert!(!data_dir.exists());
    std::fs::write(&file, "purpose,region,amount\n".repeat(100)).unwrap();
    for refused in [restore(&file, &settings, false), check_restore(&file, &settings, false)] {
        let refused = refused.unwrap_err();
        assert!(refused.contains("loans.csv cannot be read: it is no backup"), "{refused}");
    }
}
