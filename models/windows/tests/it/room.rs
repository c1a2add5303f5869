//! The budgets of a store.

use verdict_rules::window::WindowFunction;
use verdict_windows::{StoreOptions, WindowStore};

use crate::support::*;

#[test]
fn a_budget_in_bytes_marks_evicted_keys_and_no_new_ones_also_after_a_restart() {
    let store =
        WindowStore::new(StoreOptions { bytes_max: 64 * 10_000, ..StoreOptions::default() }, 1);
    (0..500).for_each(|key| count_one(&store, key, after(key as i64)));
    assert!(store.usage(NOW).bytes < 10_200 && store.evicted() > 300);
    let state = |store: &WindowStore, key| {
        (count(store, key, NOW), store.may_be_evicted(query(key, WindowFunction::Count, NOW)))
    };
    let again = restored(&snapshot_bytes(&store), 1_000_000, 2);
    assert_eq!(state(&again, 900), ((0, false), true), "without names, any key may be evicted");
    again.restore_evicted_names(&store.evicted_names());
    for store in [&store, &again] {
        assert_eq!(state(store, 0), ((0, false), true));
        assert_eq!(state(store, 499), ((1, true), false));
        assert_eq!(state(store, 900), ((0, true), false));
        count_one(store, 0, after(600));
        assert_eq!(state(store, 0), ((1, false), true));
    }
    assert_eq!(store.usage(after(120_000)).series, 0);
}
