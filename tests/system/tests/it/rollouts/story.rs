//! The story of `scripts/demo-rollback`.

use verdict_harness::story::oracle::{Call, Recording, check};

use crate::process::{VERDICT, run_alone};

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::print_stdout, reason = "a failed test shows the story so far")]
#[ignore = "long: runs alone"]
async fn the_story_holds_and_its_oracle_finds_forgeries() {
    // The guardrails judge the latency of good models too.
    run_alone();
    let story = verdict_harness::story::run(VERDICT.as_ref(), 0, |line| println!("{line}"));
    let recording = story.await.unwrap();
    let broken_by = |forge: &dyn Fn(&mut Recording)| {
        let mut forged = recording.clone();
        forge(&mut forged);
        let mut invariants: Vec<u8> = check(&forged).unwrap().iter().map(|it| it.0).collect();
        invariants.dedup();
        invariants
    };
    let is_bad = |call: &Call| call.model == "shuffled";
    let bad = recording.calls.iter().position(is_bad).unwrap();
    assert_eq!(broken_by(&|it| it.calls[bad].score += 0.001), [3]);
    assert_eq!(broken_by(&|it| it.calls[bad].arm = Some("control".to_owned())), [3]);
    assert_eq!(broken_by(&|it| it.calls.push(it.calls[bad].clone())), [4]);
    assert_eq!(broken_by(&|it| it.blobs.values_mut().for_each(String::clear)), [6]);
    let roll_back_twice = |it: &mut Recording| {
        for history in &mut it.histories {
            let at =
                history.iter().position(|entry| entry["after"]["phase"] == "rolled_back").unwrap();
            let mut again = history[at].clone();
            again["before"] = again["after"].clone();
            history.insert(at + 1, again);
        }
    };
    assert_eq!(broken_by(&roll_back_twice), [10]);
}
