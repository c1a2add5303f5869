//! The search of one list for one party. It leaves no record.

use verdict_actors::Handle;
use verdict_api::{Candidates, ScreenRequest};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::Caller;
use verdict_config::definition::ListDefinition;
use verdict_config::party::PARTY_CHARS_DEFAULT;
use verdict_config::{Code, ObjectKind};
use verdict_decisions::decision::NameHit;
use verdict_rules::list_edits::{ListEdits, with_entries};
use verdict_rules::names::{NameList, NameQuery, NameScratch};
use verdict_rules::screens::PartyHit;
use verdict_supervision::{clock, spawn};

use crate::cases::compute;

/// Returns the entries that resemble a party.
///
/// # Errors
/// The party is invalid, or there is no such list of names for the caller.
pub async fn screen(
    runtime: &Handle,
    caller: Caller,
    request: ScreenRequest,
) -> Result<Candidates, ClusterError> {
    let invalid = |detail: String| ClusterError::new(Code::InvalidValue, detail, false);
    request.party.check(PARTY_CHARS_DEFAULT).map_err(invalid)?;
    if request.min_score.is_some_and(|score| !(0.0..=1.0).contains(&score)) {
        return Err(invalid("`min_score` is between 0 and 1.".to_owned()));
    }
    let (state, catalogue) = (runtime.serving(), runtime.log().catalogue());

    let turn = spawn::take_turn().await;
    let searching = compute(move || {
        let _turn = turn;
        let flows = state.flows.iter().filter(|(name, _)| caller.may_read_flow(Some(name)));
        let mut screens = flows.flat_map(|(_, served)| served.flow.screens());
        if let Some(screen) = screens.find(|screen| **screen.list == request.list) {
            return Ok(search(screen.definition, screen.names, &state.lists, &request));
        }
        let object =
            catalogue.find(ObjectKind::List, &request.list).filter(|_| !caller.is_limited());
        let absent = || ClusterError::new(Code::ObjectNotFound, "There is no such list.", false);
        let list: ListDefinition = object.and_then(|it| it.parse().ok()).ok_or_else(absent)?;
        let list = catalogue.rows_of(&request.list).merged(&list, clock::now());
        let names =
            NameList::build(&list).map_err(|_| invalid("This is no list of names.".to_owned()))?;
        Ok(search(&list, &names, &ListEdits::default(), &request))
    });
    searching.await?
}

fn search(
    list: &ListDefinition,
    names: &NameList,
    edits: &ListEdits,
    request: &ScreenRequest,
) -> Candidates {
    let (party, now) = (&request.party, clock::now());
    let from = request.min_score.unwrap_or(0.5);
    let query = NameQuery::from(party);
    let scratch = &mut NameScratch::default();

    let edited = edits.search_names(&request.list, (list, names), &query, (from, now), scratch);
    let (score, similar) = match edited {
        Some(result) => (result.score(), result.similar),
        None => {
            let (score, matches) = names.search(&query, (from, now), scratch);
            (score, with_entries(list, matches))
        }
    };
    let hits =
        similar.into_iter().filter(|(_, found)| found.score >= from).map(|(entry, found)| {
            NameHit::of(&PartyHit { party: 0, name: party.name.clone(), entry, found }, false)
        });
    let stale = list.stale_from().filter(|from| *from <= now);
    let stale = stale.map(|from| format!("the list has been stale since {from}"));
    let gap = score.gap.map(|gap| gap.describe().to_owned());
    Candidates { hits: hits.collect(), warnings: gap.into_iter().chain(stale).collect() }
}
