//! The owner's comparison of its journal with a copy, before it changes or deletes that copy.

use verdict_cluster::ClusterError;
use verdict_journal::{Holdings, Journal, Likeness, files};

use super::{Action, CopyRequest, CopyResponse, blocking};
use crate::handle::Agent;

pub(super) async fn read_master(journal: &Journal) -> Result<Vec<u8>, ClusterError> {
    let folder = journal.folder().to_owned();
    blocking(move || Ok(files::read_if_present(&folder, "keys/master")?.unwrap_or_default())).await
}

/// Ends the link to a member, and returns the files of its copy. The member makes a copy if it has none.
pub(super) async fn request_holdings(
    agent: &Agent,
    member: u64,
    journal: &Journal,
    master: Vec<u8>,
    set_aside: bool,
) -> Result<Holdings, ClusterError> {
    let request =
        CopyRequest { journal: journal.id(), action: Action::Begin { master, set_aside } };
    match agent.cluster.request(member, &request).await? {
        CopyResponse::Holdings(holdings) => Ok(holdings),
        _ => Err(ClusterError::unexpected_response()),
    }
}

/// Returns whether a journal has the frames of a member's copy, apart from those that retention has
/// dropped and those that wait for a repair.
pub(super) async fn continues(
    agent: &Agent,
    member: u64,
    journal: &Journal,
    holdings: &Holdings,
) -> Result<bool, ClusterError> {
    let (own, held) = (journal.clone(), holdings.clone());
    let likeness = blocking(move || Ok(own.compare(&held))).await?;
    if likeness == Likeness::Same {
        return Ok(true);
    }
    let request = CopyRequest { journal: journal.id(), action: Action::Witnesses };
    let CopyResponse::Witnesses(witnesses) = agent.cluster.request(member, &request).await? else {
        return Err(ClusterError::unexpected_response());
    };
    let own = journal.clone();
    blocking(move || Ok(own.has_frames(&witnesses)?)).await
}
