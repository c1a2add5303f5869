//! Benchmarks of the state machine. `benches/raft.rs` measures commits.
//!
//! `cargo bench -p verdict-consensus --bench apply`

#![allow(
    clippy::expect_used,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test or a benchmark fails by panicking, and prints"
)]
#![allow(missing_docs, clippy::unwrap_used)]

use criterion::{Criterion, criterion_group, criterion_main};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeSet, Command, DefinitionValidator, Propose, apply,
};

const FLAGS: u64 = 10_000;

fn flag(number: u64, value: u64) -> Change {
    let body = format!(
        r#"{{"state":"ENABLED","variants":{{"on":{value},"off":0}},"defaultVariant":"on"}}"#
    );
    Change::put(ObjectKind::Flag, format!("flag-{number}"), body)
}

fn command(request: u64, changes: Vec<Change>) -> Command {
    let change_set = ChangeSet::new(format!("r{request}"), "bench", changes).normalised().unwrap();
    Command::Propose(Propose { change_set, author: Author::named("bench"), at: TimestampMs(1) })
}

fn state_machine(criterion: &mut Criterion) {
    let mut catalogue = Catalogue::default();
    for start in (0..FLAGS).step_by(1_000) {
        let changes = (start..start + 1_000).map(|number| flag(number, 1)).collect();
        let command = command(start, changes);
        catalogue = apply(&catalogue, &command, 1, &DefinitionValidator).unwrap().catalogue;
    }
    let one = command(FLAGS + 1, vec![flag(5_000, 2)]);
    criterion.bench_function("apply one flag of 10,000", |bencher| {
        bencher.iter(|| apply(&catalogue, &one, 11, &DefinitionValidator).unwrap());
    });
    criterion.bench_function("state hash of 10,000 flags", |bencher| {
        bencher.iter(|| catalogue.state_hash());
    });
}

criterion_group!(apply_commands, state_machine);
criterion_main!(apply_commands);
