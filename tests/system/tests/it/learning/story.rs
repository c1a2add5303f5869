//! The story of `scripts/demo-learning`.

use crate::process::{VERDICT, run_alone};

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::print_stdout, reason = "a failed test shows the story so far")]
#[ignore = "long: runs alone"]
async fn the_story_of_four_jobs_holds() {
    run_alone();
    verdict_harness::story::learning::run(VERDICT.as_ref(), |line| println!("{line}"))
        .await
        .unwrap();
}
