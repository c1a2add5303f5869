//! Build script that embeds the files of the demo catalogue, the commit and the profile, and
//! chooses an option of the linker.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Generic functions often compile to the same code for many types. lld can keep one copy, and GNU ld
/// rejects the option.
const FOLD_IDENTICAL_CODE: &str = "-Wl,--icf=all";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("demo");
    println!("cargo::rerun-if-changed=demo");
    let mut files = Vec::new();
    if root.is_dir() {
        collect(&root, &mut files)?;
    }
    files.sort();
    let mut table = String::from("&[\n");
    for file in &files {
        let name = file.strip_prefix(&root)?.to_string_lossy().replace('\\', "/");
        let path = file.to_string_lossy().replace('\\', "/");
        writeln!(table, "    ({name:?}, include_bytes!({path:?})),")?;
    }
    table.push(']');
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("demo_files.rs"), table)?;
    println!("cargo::rustc-env=BUILD_COMMIT={}", commit().as_deref().unwrap_or("unknown"));
    println!("cargo::rustc-env=BUILD_PROFILE={}", profile(&out).unwrap_or("unknown"));

    if linker_accepts(FOLD_IDENTICAL_CODE, &out).unwrap_or(false) {
        println!("cargo::rustc-link-arg-bins={FOLD_IDENTICAL_CODE}");
    }
    Ok(())
}

/// Links an empty program with an option, as cargo will link ours.
fn linker_accepts(option: &str, out: &Path) -> Result<bool, Box<dyn std::error::Error>> {
    let source = out.join("linker_probe.rs");
    std::fs::write(&source, "fn main() {}")?;

    let mut rustc = Command::new(std::env::var("RUSTC")?);
    rustc.arg(source).arg("--out-dir").arg(out);
    rustc.arg("--target").arg(std::env::var("TARGET")?);
    rustc.arg(format!("-Clink-arg={option}"));
    rustc.args(std::env::var("CARGO_ENCODED_RUSTFLAGS")?.split_terminator('\x1f'));
    if let Ok(linker) = std::env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }

    Ok(rustc.output()?.status.success())
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    Some(text.trim().to_owned())
}

fn commit() -> Option<String> {
    // A copy of the sources can lie inside another repository, whose commit would be wrong.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Cargo would run this script at every build for a file that does not exist.
        let file = git(&["rev-parse", "--git-path", name]).filter(|file| Path::new(file).exists());
        if let Some(file) = file {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

/// Reads the profile from `PROFILE/build/CRATE/out`. Cargo's own variable says `release` for `dist`.
fn profile(out: &Path) -> Option<&str> {
    let build = out.ancestors().find(|folder| folder.ends_with("build"))?;
    let name = build.parent()?.file_name()?.to_str()?;
    Some(if name == "debug" { "dev" } else { name })
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name.starts_with('.') {
            continue;
        }
        // Each folder is watched, so that cargo detects new files in it.
        println!("cargo::rerun-if-changed={}", path.display());
        if path.is_dir() {
            collect(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}
