//! The test for declines that the application ignores.

/// Fewer chargebacks can be mistakes in a file, or payments that support staff let through.
const CHARGEBACKS_MIN: u64 = 5;
/// The same holds below this share of the declines.
const SHARE_MIN: f64 = 0.005;

/// Returns the note of a report if many of its declined or blocked payments were charged back.
#[must_use]
pub fn unenforced_note(declines: u64, charged_back: u64) -> Option<String> {
    let are_many =
        charged_back >= CHARGEBACKS_MIN && charged_back as f64 >= SHARE_MIN * declines as f64;

    are_many.then(|| {
        format!(
            "Declines do not seem to be enforced: {charged_back} of {declines} declined payments \
             were charged back. The others may have gone through too. If the application ignores \
             the outcome, give the flow `mode: shadow`."
        )
    })
}
