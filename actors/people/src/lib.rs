//! The work of people in a cluster: cases, drafts and sign-on.

mod case_book;
mod cases;
mod draft_locks;
pub mod drafts;
mod errors;
mod folders;
mod handle;
mod identity_provider;
pub mod leader_calls;
mod offsets;
mod sign_on;

use verdict_cluster::duty::leading;
use verdict_cluster::registry::Tables;
use verdict_cluster::topic::row;

pub use cases::screening::search::screen;
pub use handle::People;
pub use identity_provider::Provider;

/// The duties and topics of this feature.
pub const TABLES: Tables<People> = Tables {
    duties: &[
        leading::<cases::intake::KeepCases>(),
        leading::<cases::accuracy::ChooseThresholds>().lasting_hours(1),
        leading::<cases::differences::OpenDifferences>(),
        leading::<cases::upkeep::TidyCases>(),
        leading::<cases::delivery::DeliverResolutions>().endless(),
        leading::<cases::screening::monitoring::MonitorUnits>().lasting_hours(1),
        leading::<cases::screening::alerts::WatchLists>(),
        leading::<cases::screening::failing_tests::WatchTests>(),
        leading::<cases::terminations::linked::FindLinked>().lasting_hours(1),
        leading::<drafts::publication::PublishDrafts>().lasting_hours(1),
    ],
    topics: &[
        row::<cases::accuracy::SampleRequest>(),
        row::<cases::events::facts::FactsRequest>(),
        row::<cases::intake::FollowRequest>(),
        row::<cases::intake::HitRequest>(),
        row::<cases::intake::LookUpRequest>(),
        row::<cases::screening::Question>(),
        row::<cases::terminations::LinkRequest>(),
        row::<leader_calls::LeaderRequest>(),
    ],
};
