//! Benchmarks of [`OrderedMap`] beside `OrdMap` of the crate imbl, another persistent B-tree.
//!
//! `cargo bench -p verdict-config --bench ordered`
//!
//! Both maps have the keys and values of the catalogue: an object's id and a shared pointer. The
//! rows are the operations of a change: clone the map and replace one entry, compare with the
//! version before, append to the history and drop its oldest entry.

use std::collections::VecDeque;
use std::hint::black_box;
use std::sync::Arc;

use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use smol_str::{SmolStr, format_smolstr};
use verdict_config::OrderedMap;

/// A kind and a name, as the ids of objects have them.
type Id = (u8, SmolStr);
type Value = Arc<u64>;

const SIZES: [u64; 2] = [1_000, 100_000];

/// Returns ids in an order that is unlike their sorted one.
fn ids(count: u64) -> Vec<Id> {
    let numbers = (0..count).map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20);
    numbers.map(|number| (0, format_smolstr!("flag-{number}"))).collect()
}

fn ours(ids: &[Id]) -> OrderedMap<Id, Value> {
    let mut map = OrderedMap::default();
    ids.iter().for_each(|id| map.insert(id.clone(), Arc::new(1)));
    map
}

fn imbl(ids: &[Id]) -> OrdMap<Id, Value> {
    ids.iter().map(|id| (id.clone(), Arc::new(1))).collect()
}

/// Compares two versions of imbl's map. Values are equal if they are the same allocation, which
/// `diff` cannot use, because it compares values by `PartialEq`.
fn imbl_changes(older: &OrdMap<Id, Value>, newer: &OrdMap<Id, Value>) -> usize {
    let changed = |item: &DiffItem<'_, '_, Id, Value>| match item {
        DiffItem::Update { old, new } => !Arc::ptr_eq(old.1, new.1),
        DiffItem::Add(..) | DiffItem::Remove(..) => true,
    };
    older.diff(newer).filter(changed).count()
}

fn catalogue(criterion: &mut Criterion) {
    for size in SIZES {
        let ids = ids(size);
        let (ours, imbl) = (ours(&ids), imbl(&ids));
        let mut group = criterion.benchmark_group("catalogue");
        let mut turn = 0;
        let mut next = || {
            turn = (turn + 7_919) % ids.len();
            &ids[turn]
        };
        group.bench_function(BenchmarkId::new("get, ours", size), |bencher| {
            bencher.iter(|| black_box(ours.get(next())));
        });
        group.bench_function(BenchmarkId::new("get, imbl", size), |bencher| {
            bencher.iter(|| black_box(imbl.get(next())));
        });
        group.bench_function(BenchmarkId::new("replace one in a clone, ours", size), |bencher| {
            bencher.iter(|| {
                let mut newer = ours.clone();
                newer.insert(next().clone(), Arc::new(2));
                newer
            });
        });
        group.bench_function(BenchmarkId::new("replace one in a clone, imbl", size), |bencher| {
            bencher.iter(|| {
                let mut newer = imbl.clone();
                newer.insert(next().clone(), Arc::new(2));
                newer
            });
        });
        let (mut ours_newer, mut imbl_newer) = (ours.clone(), imbl.clone());
        for id in ids.iter().step_by(ids.len() / 10) {
            ours_newer.insert(id.clone(), Arc::new(2));
            imbl_newer.insert(id.clone(), Arc::new(2));
        }
        assert_eq!(ours_newer.changed_since(&ours, Arc::ptr_eq).len(), 10);
        assert_eq!(imbl_changes(&imbl, &imbl_newer), 10);
        group.bench_function(BenchmarkId::new("find 10 changes, ours", size), |bencher| {
            bencher.iter(|| ours_newer.changed_since(&ours, Arc::ptr_eq).len());
        });
        group.bench_function(BenchmarkId::new("find 10 changes, imbl", size), |bencher| {
            bencher.iter(|| imbl_changes(&imbl, &imbl_newer));
        });
        group.bench_function(BenchmarkId::new("read all, ours", size), |bencher| {
            bencher.iter(|| ours.iter().map(|(_, value)| **value).sum::<u64>());
        });
        group.bench_function(BenchmarkId::new("read all, imbl", size), |bencher| {
            bencher.iter(|| imbl.iter().map(|(_, value)| **value).sum::<u64>());
        });
        group.finish();
    }
}

/// Appends an entry and drops the oldest, while a reader keeps the version before.
fn history(criterion: &mut Criterion) {
    const ENTRIES: u64 = 100_000;
    let mut group = criterion.benchmark_group("history");
    let mut ours = OrderedMap::default();
    let mut imbl = OrdMap::new();
    for number in 0..ENTRIES {
        ours.insert((number, 0u32), Arc::new(number));
        imbl.insert((number, 0u32), Arc::new(number));
    }
    let mut next = ENTRIES;
    let mut readers = VecDeque::from([ours.clone()]);
    group.bench_function("append and drop the oldest, ours", |bencher| {
        bencher.iter(|| {
            ours.insert((next, 0), Arc::new(next));
            ours.remove(&(next - ENTRIES, 0));
            next += 1;
            readers.push_back(ours.clone());
            readers.pop_front()
        });
    });
    next = ENTRIES;
    let mut readers = VecDeque::from([imbl.clone()]);
    group.bench_function("append and drop the oldest, imbl", |bencher| {
        bencher.iter(|| {
            imbl.insert((next, 0), Arc::new(next));
            imbl.remove(&(next - ENTRIES, 0));
            next += 1;
            readers.push_back(imbl.clone());
            readers.pop_front()
        });
    });
    group.finish();
}

criterion_group!(ordered, catalogue, history);
criterion_main!(ordered);
