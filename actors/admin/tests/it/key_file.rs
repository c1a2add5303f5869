//! Tests of key files: modes, passphrases and versions.

use std::os::unix::fs::PermissionsExt;

use verdict_admin::KeyFile;
use verdict_config::Code;

#[test]
fn a_key_file_round_trips_and_only_its_owner_may_read_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("operator.key");
    let key = KeyFile::generate("alice", None).unwrap();
    key.file.save(&path).unwrap();
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let read = KeyFile::load(&path).unwrap();
    assert_eq!(read, key.file);
    assert!(!read.is_sealed());
    assert_eq!(read.open(None).unwrap().pkcs8(), key.pkcs8());

    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o660)).unwrap();
    assert_eq!(KeyFile::load(&path).unwrap(), key.file);
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o604)).unwrap();
    let refused = KeyFile::load(&path).unwrap_err();
    assert!(refused.detail.contains("chmod 600"), "{refused}");
}

#[test]
fn a_passphrase_encrypts_the_private_key() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("operator.key");
    let key = KeyFile::generate("alice", Some("correct horse")).unwrap();
    key.file.save(&path).unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(!text.contains(&hex::encode(key.pkcs8())), "the private key is readable");
    let read = KeyFile::load(&path).unwrap();
    assert!(read.is_sealed());
    for wrong in [None, Some(""), Some("Correct horse")] {
        assert_eq!(read.clone().open(wrong).unwrap_err().code, Code::OperatorUnknown);
    }
    assert_eq!(read.open(Some("correct horse")).unwrap().pkcs8(), key.pkcs8());
}

#[test]
fn invalid_and_newer_key_files_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("operator.key");
    assert!(KeyFile::load(&path).is_err());
    let mut file = KeyFile::generate("alice", None).unwrap().file;
    file.format = 2;
    file.save(&path).unwrap();
    assert!(KeyFile::load(&path).unwrap_err().detail.contains("newer"));
    std::fs::write(&path, "{}").unwrap();
    assert!(KeyFile::load(&path).unwrap_err().detail.contains("no operator's key"));
}

#[test]
fn debug_output_omits_the_private_key() {
    let key = KeyFile::generate("alice", None).unwrap();
    let debug_text = format!("{key:?} {:?}", key.file);
    assert!(!debug_text.contains(&hex::encode(key.pkcs8())), "{debug_text}");
}
