//! The process that delays and cuts the links between the regions of a local cluster.
//!
//! Commands control it through two files in the cluster's folder, so it needs no port that any user
//! of the machine could reach.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Child;

use clap::Args;
use serde_json::json;
use verdict_cli::output::{GOOD, Output};
use verdict_cli::{CommandResult, EXIT_OK, Failure, data};
use verdict_disk::{Access, Durability, write_atomically};
use verdict_links::distance::Distance;
use verdict_links::links::{Direction, Links, Mode};
use verdict_links::topology::Topology;

use super::plan::Plan;
use super::processes::{self, POLL_INTERVAL, wait_until};

/// File with the region to cut off, or empty. The process ends when the file is gone.
const WANTED: &str = "links.wanted";
/// File with the region that the process has cut off, or empty.
const APPLIED: &str = "links.applied";

/// Arguments of `cluster links`.
#[derive(Debug, Args)]
pub struct LinksArgs {
    /// Folder of the cluster's state.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The cluster's topology.
    #[arg(long, value_name = "NAME", value_parser = Topology::parse)]
    topology: Topology,
    /// The cluster's base port.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..=65_000))]
    base_port: u16,
}

/// Starts the process, if the plan has links, and waits until it listens.
pub fn start(dir: &Path, plan: &Plan) -> Result<Option<Child>, Failure> {
    let Some(topology) = plan.topology.filter(|_| !plan.link_ports().is_empty()) else {
        return Ok(None);
    };
    drop(std::fs::remove_file(dir.join(APPLIED)));
    replace(&dir.join(WANTED), "")?;
    let (log, port) = (dir.join("links.log"), plan.base_port.to_string());
    let words = ["cluster", "links", "--topology", topology.name, "--base-port", &port, "--dir"];
    let mut child = processes::spawn(dir, &words, dir, &log)?;
    let listening = wait_until("the links between the regions do not listen", || {
        processes::ensure_running(&mut child, "the process of the links", &log)?;
        Ok(dir.join(APPLIED).exists())
    });
    if listening.is_err() {
        processes::kill(&mut child);
    }
    listening.map(|()| Some(child))
}

/// Lets all bytes pass again without waiting, so that nodes which stop can reach each other.
pub fn release(dir: &Path) {
    if dir.join(WANTED).exists() {
        drop(replace(&dir.join(WANTED), ""));
    }
}

/// Deletes the files of the process.
pub fn remove_files(dir: &Path) {
    for name in [WANTED, APPLIED] {
        drop(std::fs::remove_file(dir.join(name)));
    }
}

/// Runs the proxies until a signal ends the process, or until its folder is deleted.
pub fn serve(arguments: &LinksArgs) -> CommandResult {
    let plan = Plan::of(arguments.topology, arguments.base_port);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(anyhow::Error::from)?.block_on(async {
        let ports = plan.link_ports();
        let links = Links::open_at(&ports, rand::random()).await.map_err(|error| {
            Failure::new(format!("the links cannot listen on {error}: choose another --base-port"))
        })?;
        for &(from, to) in ports.keys() {
            let peer = plan.port(u16::try_from(to).unwrap_or_default()) + 1;
            links.set_target(to, SocketAddr::from((Ipv4Addr::LOCALHOST, peer)));
            links.set_distance((from, to), Distance::REGIONS);
        }
        let mut applied = None;
        while let Ok(region) = std::fs::read_to_string(arguments.dir.join(WANTED)) {
            if applied.as_ref() != Some(&region) {
                cut_off(&links, &plan, &ports, &region);
                replace(&arguments.dir.join(APPLIED), &region)?;
                applied = Some(region);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(EXIT_OK)
    })
}

fn cut_off(links: &Links, plan: &Plan, ports: &BTreeMap<Direction, u16>, region: &str) {
    let is_inside = |id| u16::try_from(id).is_ok_and(|id| plan.node(id).region == region);
    for &(from, to) in ports.keys() {
        let is_cut = is_inside(from) || is_inside(to);
        links.set((from, to), if is_cut { Mode::Cut } else { Mode::Pass });
    }
}

/// Cuts a region off, or none, and repairs all other links.
pub fn cut(dir: &Path, region: Option<&str>, output: &Output) -> CommandResult {
    let cluster = super::read_description(dir)?;
    let cluster = cluster.filter(|cluster| cluster.links_pid.is_some_and(processes::runs_here));
    let cluster = cluster.ok_or_else(|| {
        Failure::new(format!(
            "no cluster with links between regions runs in {}: start one with `verdict cluster up \
             --topology three-regions`",
            dir.display()
        ))
    })?;
    let mut regions: Vec<String> = cluster.nodes.into_iter().filter_map(|it| it.region).collect();
    regions.sort();
    regions.dedup();
    if let Some(region) = region.filter(|region| !regions.iter().any(|known| known == region)) {
        let known = regions.join(", ");
        return Err(Failure::new(format!("there is no region {region}: name one of {known}")));
    }
    let wanted = region.unwrap_or_default();
    replace(&dir.join(WANTED), wanted)?;
    wait_until("the links have not changed", || {
        Ok(std::fs::read_to_string(dir.join(APPLIED)).is_ok_and(|applied| applied == wanted))
    })?;
    if output.is_json() {
        output.json(&json!({ "cut_off": region }));
    } else if let Some(region) = region {
        output.print(format!("Region {region} is cut off until `verdict cluster heal`."));
    } else {
        output.print(format!("{} All regions are connected.", output.styled(GOOD, "Healed.")));
    }
    Ok(EXIT_OK)
}

/// Replaces a file in one step, so that the other process never reads half of it.
fn replace(file: &Path, text: &str) -> Result<(), Failure> {
    let new = file.with_extension(format!("{}.new", std::process::id()));
    let written =
        write_atomically(file, &new, text.as_bytes(), Access::Shared, Durability::Unsynced);
    written.map_err(|error| Failure::new(data::unwritable(file, &error)))
}
