//! The findings about drills, and about the other clusters in the store of backups.

use verdict_api::OtherCluster;

use super::{Level, Report};

impl Report {
    /// Adds the finding that the cluster is a drill.
    pub fn add_drill(&mut self) {
        let found = "this cluster is a drill: it makes no backups, and its webhooks, sources and Valkey are off";
        let remedy = "Delete it after the drill. For real traffic, restore again without --drill.";
        self.add("backups", Level::Warning, found, remedy);
    }

    /// Adds a finding for each cluster that waits for its adoption.
    pub fn add_other_clusters(&mut self, others: &[OtherCluster]) {
        for other in others {
            let level = if other.adopter { Level::Failure } else { Level::Warning };
            let (found, remedy) = describe_other_cluster(other);
            self.add("backups", level, &found, &remedy);
        }
    }
}

/// Returns what waits for the adoption of a cluster, and the remedy.
pub(crate) fn describe_other_cluster(other: &OtherCluster) -> (String, String) {
    let OtherCluster { cluster_id, backups, erasures, .. } = other;
    let command = format!("verdict backup --adopt {cluster_id}");
    if other.adopter {
        let found =
            format!("cluster {cluster_id} has adopted this cluster's backups, and deletes them");
        let remedy =
            format!("Stop one of the two clusters. If this one stays, run `{command} --force`.");
        return (found, remedy);
    }

    let mut found =
        format!("cluster {cluster_id} is not adopted: its backups ({backups}) do not rotate");
    if *erasures > 0 {
        found.push_str(&format!(", erasures (at least {erasures}) wait for them"));
    }
    if let Some(folder) = &other.parquet_folder {
        found.push_str(", and this cluster neither expires nor erases its archive");
        found.push_str(&format!("; parquet/ gets no rows of this cluster, which go to {folder}"));
    }
    let remedy = match other.may_run {
        true if other.ancestor => format!(
            "It may still run. In a test cluster, do nothing: an adoption applies its erasures to those \
             backups. If this cluster replaces it for good, run `{command} --force`."
        ),
        true => format!("It may still run. Once it has stopped for good, run `{command} --force`."),
        false => format!("If it is lost for good, run `{command}`."),
    };
    (found, remedy)
}
