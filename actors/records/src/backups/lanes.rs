//! Work on several files of the store at a time, because each costs a round trip.

use verdict_supervision::cpu_time;

use super::places::Step;

/// The files at a time. Each may be in memory twice.
const LANES: usize = 4;

/// Returns the result for each item, in order. A lane ends at its first error. Blocking.
pub(super) fn in_lanes<'a, T: Sync, R: Send>(
    items: &'a [T],
    work: impl Fn(&'a T) -> Step<R> + Sync,
) -> Step<Vec<R>> {
    let work = &work;
    std::thread::scope(|scope| {
        let start = |items: &'a [T]| {
            let lane = move || items.iter().map(work).collect::<Step<Vec<R>>>();
            std::thread::Builder::new().spawn_scoped(scope, cpu_time::inherit(lane))
        };
        let lanes = items.chunks(items.len().div_ceil(LANES).max(1)).map(start);
        let mut all = Vec::new();
        for lane in lanes.collect::<Result<Vec<_>, _>>()? {
            all.extend(lane.join().map_err(|_| "a fault of the program ended the transfer")??);
        }
        Ok(all)
    })
}
