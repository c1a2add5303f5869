//! Tests of clusters whose nodes authenticate with provided certificates.

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use serde_json::json;

use crate::cluster::harness::Cluster;
use crate::process::eventually;

/// A certificate authority of the operator.
struct CertificateAuthority {
    parameters: CertificateParams,
    key: KeyPair,
    bundle: PathBuf,
}

impl CertificateAuthority {
    fn new(folder: &Path, name: &str) -> Self {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let key = KeyPair::generate().unwrap();
        let bundle = folder.join(format!("{name}.pem"));
        std::fs::write(&bundle, parameters.self_signed(&key).unwrap().pem()).unwrap();
        Self { parameters, key, bundle }
    }

    /// Writes a certificate for a name, with its key, into a folder.
    fn certify(&self, folder: &Path, name: &str) {
        let key = KeyPair::generate().unwrap();
        let mut parameters = CertificateParams::new(vec![name.to_owned()]).unwrap();
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let issuer = Issuer::from_params(&self.parameters, &self.key);
        let certificate = parameters.signed_by(&key, &issuer).unwrap();
        std::fs::create_dir_all(folder).unwrap();
        std::fs::write(folder.join("node.key"), key.serialize_pem()).unwrap();
        std::fs::write(folder.join("node.pem"), certificate.pem()).unwrap();
    }

    /// Returns the settings of a node with its files in a folder.
    fn settings(&self, folder: &Path, join: &str) -> String {
        format!(
            "join = {join:?}\ntls_certificate = {:?}\ntls_key = {:?}\ntls_authorities = {:?}\n",
            folder.join("node.pem"),
            folder.join("node.key"),
            self.bundle
        )
    }
}

fn name(node_id: u64) -> String {
    format!("node-{node_id}.pay-eu.verdict.internal")
}

/// Creates a token. Returns it with the node id and the certificate's required name.
fn token(cluster: &Cluster) -> (String, u64, String) {
    let result = cluster.post(0, "/v1/admin/tokens", &json!({}), 0).expect("an answer");
    assert_eq!(result.status, 200, "{}", result.body);
    let text = |key: &str| result.body[key].as_str().expect("a text").to_owned();
    (text("token"), result.body["joins_as"].as_u64().expect("an id"), text("certificate_name"))
}

fn voters(cluster: &Cluster) -> usize {
    let members =
        cluster.get(0, "/v1/admin/members", 0).map(|result| result.body).unwrap_or_default();
    let peers = members["peers"].as_array().cloned().unwrap_or_default();
    peers.iter().filter(|peer| peer["member"]["voter"] == true).count()
}

#[test]
fn nodes_authenticate_with_provided_certificates() {
    let mut cluster = Cluster::bare();
    let folder = cluster.folder.path().to_owned();
    let files = |place: u16| folder.join(format!("tls-{place}"));
    let (authority, other) =
        (CertificateAuthority::new(&folder, "office"), CertificateAuthority::new(&folder, "other"));

    // The first certificate defines the cluster's id and the node's id.
    authority.certify(&files(1), &name(1));
    cluster.add(1, &authority.settings(&files(1), ""));
    let members = cluster.get(0, "/v1/admin/members", 0).expect("an answer").body;
    assert_eq!((&members["cluster_id"], &members["node_id"]), (&json!("pay-eu"), &json!(1)));

    // Each token defines the name that the next certificate must have.
    for place in 2..=3 {
        let (join, joins_as, wanted) = token(&cluster);
        assert_eq!((joins_as, wanted), (u64::from(place), name(u64::from(place))));
        authority.certify(&files(place), &name(joins_as));
        cluster.add(place, &authority.settings(&files(place), &join));
        eventually(|| voters(&cluster), |voters| *voters == usize::from(place));
    }
    let follower = (cluster.leader(0) + 1) % 3;
    let revision = cluster.set_flag(follower, "first", "b");
    for node in 0..3 {
        assert_eq!(cluster.flag(node, revision), "b", "node {node}");
    }

    // Renewed files are loaded while the node runs, and after a restart.
    authority.certify(&files(2), &name(2));
    let renewed = |cluster: &Cluster| {
        let log = std::fs::read_to_string(cluster.nodes[1].dir.join("node.log")).expect("log");
        log.contains("the certificate between nodes was renewed")
    };
    eventually(|| renewed(&cluster), |renewed| *renewed);
    let revision = cluster.set_flag(1, "renewed", "c");
    assert_eq!(cluster.flag(0, revision), "c");
    cluster.signal(1, "-KILL");
    cluster.restart(1);
    let revision = cluster.set_flag(1, "restarted", "d");
    assert_eq!(cluster.flag(2, revision), "d");

    // An unsuitable certificate is rejected with its code, and the token remains unused.
    let (join, joins_as, wanted) = token(&cluster);
    let strange = files(8);
    let refused = |certified: &str, settings: &str, why: &[&str]| {
        let result = cluster.run_node(9, settings);
        assert!(why.iter().all(|part| result.contains(part)), "{certified}: {result}");
    };
    other.certify(&strange, &wanted);
    refused("by another office", &other.settings(&strange, &join), &["VD0614", "trust each other"]);
    refused(
        "by none of the bundle",
        &authority.settings(&strange, &join),
        &["VD0614", "node.pem", "no authority of"],
    );
    authority.certify(&strange, &name(joins_as + 5));
    refused(
        "for another node",
        &authority.settings(&strange, &join),
        &["VD0608", "the token is for"],
    );
    authority.certify(&strange, "node-4.pay-us.verdict.internal");
    refused("for another cluster", &authority.settings(&strange, &join), &["VD0614", "pay-us"]);
    authority.certify(&strange, "some.host.example");
    refused(
        "for no node",
        &authority.settings(&strange, &join),
        &["VD0614", "no DNS name is like"],
    );
    authority.certify(&strange, &wanted);
    std::fs::copy(files(1).join("node.key"), strange.join("node.key")).unwrap();
    refused("of another key", &authority.settings(&strange, &join), &["VD0614", "node.key"]);
    let none = format!("join = {join:?}\n");
    refused("with none", &none, &["VD0614", "trust each other"]);
    assert_eq!(voters(&cluster), 3);

    // The token is still valid for its intended node.
    authority.certify(&files(4), &wanted);
    cluster.add(4, &authority.settings(&files(4), &join));
    eventually(|| voters(&cluster), |voters| *voters == 4);
}
