//! The lock by which tests with nodes share the processor, or have it alone.
//!
//! A test takes one turn, when it first claims ports, and keeps it until its thread ends. Further
//! nodes and the test's other threads take none, so a test never waits while it holds a turn.

use std::cell::RefCell;

use parking_lot::{Condvar, Mutex};

static TURNS: Turns = Turns::new();

thread_local! {
    static TURN: RefCell<Option<Turn<'static>>> = const { RefCell::new(None) };
}

/// Waits until no other test of this program has nodes, and keeps it so until this test ends.
/// Call it first in a test that needs the processor alone.
pub fn run_alone() {
    TURN.set(None);
    TURN.set(Some(TURNS.take_alone()));
}

/// Takes a turn beside other tests, unless this test has one.
pub(super) fn share() {
    if is_test_thread() && TURN.with_borrow(Option::is_none) {
        TURN.set(Some(TURNS.take_shared()));
    }
}

/// Returns whether a test runs alone now.
pub(super) fn is_test_alone() -> bool {
    TURNS.state.lock().is_held_alone
}

/// The test runner names the thread of a test by the test's path.
fn is_test_thread() -> bool {
    std::thread::current().name().is_some_and(|name| name.contains("::"))
}

struct Turns {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// Tests that have a turn.
    holders: usize,
    is_held_alone: bool,
    /// Tests that wait to run alone. They all go first, so the others make room once for a row of them.
    waiting_alone: usize,
}

struct Turn<'a>(&'a Turns);

impl Turns {
    const fn new() -> Self {
        let state = State { holders: 0, is_held_alone: false, waiting_alone: 0 };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    fn take_shared(&self) -> Turn<'_> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.is_held_alone || state.waiting_alone > 0);
        state.holders += 1;
        Turn(self)
    }

    fn take_alone(&self) -> Turn<'_> {
        let mut state = self.state.lock();
        state.waiting_alone += 1;
        self.changed.wait_while(&mut state, |state| state.holders > 0);
        state.waiting_alone -= 1;
        state.holders = 1;
        state.is_held_alone = true;
        Turn(self)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.holders -= 1;
        state.is_held_alone = false;
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::super::ports::PortBlock;
    use super::super::process::holds_in_time;
    use super::*;

    #[test]
    fn waiting_tests_run_alone_in_a_row_while_a_holder_starts_more_nodes() {
        let order = Mutex::new(Vec::new());
        let run = |name: &'static str, take: fn()| {
            take();
            order.lock().push((name, is_test_alone()));
        };
        let test_thread = || std::thread::Builder::new().name("module::test".to_owned());
        share();
        std::thread::scope(|scope| {
            for _ in 0..2 {
                test_thread().spawn_scoped(scope, || run("alone", run_alone)).unwrap();
            }
            assert!(holds_in_time(|| TURNS.state.lock().waiting_alone == 2));
            test_thread().spawn_scoped(scope, || run("shared", share)).unwrap();
            PortBlock::claim().unwrap();
            scope.spawn(PortBlock::claim).join().unwrap().unwrap();
            run("first", share);
            TURN.set(None);
        });
        let expected = [("first", false), ("alone", true), ("alone", true), ("shared", false)];
        assert_eq!(*order.lock(), expected);
    }
}
