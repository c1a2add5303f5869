//! Webhooks: the state of alerts, single deliveries, and the path through a cluster.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use verdict_alerts::AlertSeverity::{Critical, Warning};
use verdict_alerts::AlertStatus::{Firing, Resolved};
use verdict_alerts::{
    Alert, AlertState, DeliveryError, FIRING_MAX, NOTIFICATIONS_MAX, Notification, Pager, Sender,
    Webhook,
};
use verdict_config::TimestampMs;
use verdict_config::settings::AlertsSettings;

use crate::experiments::support::{change, put};
use crate::process::eventually;
use crate::rollouts::controller::shop::{Shop, stricter};

const SECRET: &str = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX";
const SENDER: Sender<'_> = Sender { cluster_id: "c", origin: "c" };
const NOW: TimestampMs = TimestampMs(1_800_000_000_000);

#[derive(Debug, Clone)]
struct Received {
    headers: BTreeMap<String, String>,
    body: Json,
    status: u16,
}

/// A receiver that responds with the planned statuses, and then with 200.
#[derive(Clone, Default)]
struct Receiver {
    port: u16,
    statuses: Arc<Mutex<VecDeque<u16>>>,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Receiver {
    fn start(statuses: &[u16]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver = Self { port: listener.local_addr().unwrap().port(), ..Self::default() };
        receiver.statuses.lock().extend(statuses);
        let serving = receiver.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                serving.respond(&stream);
            }
        });
        receiver
    }

    fn respond(&self, mut stream: &TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        let headers: BTreeMap<String, String> = (reader.by_ref().lines().skip(1))
            .map_while(|line| line.ok()?.split_once(": ").map(|(a, b)| (a.into(), b.into())))
            .collect();
        let length = headers.get("content-length")?.parse().ok()?;
        let body = serde_json::from_reader(reader.take(length)).ok()?;
        let status = self.statuses.lock().pop_front().unwrap_or(200);
        self.received.lock().push(Received { headers, body, status });
        let response =
            format!("HTTP/1.1 {status} X\r\nlocation: /next\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).ok()
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}/hidden-path", self.port)
    }

    fn all(&self) -> Vec<Received> {
        self.received.lock().clone()
    }

    fn deliver(&self, mut target: Json, sent: &Notification) -> Result<(), DeliveryError> {
        target["url"] = json!(self.url());
        let settings = settings(target, "127.0.0.1", &["127.0.0.1/32"]);
        Webhook::open_all(&settings).unwrap()[0].send(sent, SENDER, NOW)
    }
}

fn settings(mut target: Json, host: &str, networks: &[&str]) -> AlertsSettings {
    target["name"] = json!("t");
    let settings = json!({ "targets": [target], "allow_hosts": [host], "allow_networks": networks, "timeout_ms": 60_000 });
    serde_json::from_value(settings).unwrap()
}

fn alert(subject: impl ToString) -> Alert {
    Alert::new("drift", subject.to_string(), Warning, "<!channel> & more")
}

fn notification() -> Notification {
    Notification {
        sequence: 7,
        status: Firing,
        alert: alert("model/m"),
        since: NOW,
        at: NOW,
        page: false,
    }
}

#[test]
fn the_signature_equals_that_of_the_standard_webhooks_library() {
    let receiver = Receiver::start(&[]);
    receiver.deliver(json!({ "secret": SECRET }), &notification()).unwrap();
    let Received { headers, body, .. } = &receiver.all()[0];
    assert_eq!(headers["webhook-id"], "c-1800000000000-7-firing");
    assert_eq!(headers["webhook-timestamp"], "1800000000");
    // From `standardwebhooks.Webhook(SECRET).sign(id, time, body)` in Python.
    assert_eq!(
        headers["webhook-signature"], "v1,fcXEnX+HyaICpkUG17jLtKs4NE4N8ZN+Lw68P8syuyI=",
        "{body}"
    );
}

#[test]
fn each_delivery_reads_the_file_of_a_secret_again() {
    let (receiver, folder) = (Receiver::start(&[]), tempfile::tempdir().unwrap());
    let file = folder.path().join("secret");
    std::fs::write(&file, "whsec_AQECAwQFBgcICQoLDA0ODxAREhMUFRYX").unwrap();
    let target = json!({ "url": receiver.url(), "secret": format!("file:{}", file.display()) });
    let webhooks = Webhook::open_all(&settings(target, "127.0.0.1", &["127.0.0.1/32"])).unwrap();
    webhooks[0].send(&notification(), SENDER, NOW).unwrap();
    std::fs::write(&file, SECRET).unwrap();
    webhooks[0].send(&notification(), SENDER, NOW).unwrap();
    receiver.deliver(json!({ "secret": SECRET }), &notification()).unwrap();
    let signature = |position: usize| receiver.all()[position].headers["webhook-signature"].clone();
    assert_ne!(signature(0), signature(1));
    assert_eq!(signature(1), signature(2));
}

#[test]
fn slack_gets_no_mention_and_pagerduty_resolves_the_same_incident() {
    let receiver = Receiver::start(&[]);
    receiver.deliver(json!({ "format": "slack" }), &notification()).unwrap();
    for status in [Firing, Resolved] {
        let target = json!({ "format": "pagerduty", "routing_key": "k" });
        receiver.deliver(target, &Notification { status, ..notification() }).unwrap();
    }
    let [slack, begin, end] = [0, 1, 2].map(|position| receiver.all()[position].body.clone());
    assert_eq!(slack["blocks"][1]["text"]["text"], "&lt;!channel&gt; &amp; more");
    assert_eq!([&begin["event_action"], &end["event_action"]], ["trigger", "resolve"]);
    assert_eq!([&begin["routing_key"], &begin["payload"]["severity"]], ["k", "warning"]);
    assert!(begin["dedup_key"].is_string() && begin["dedup_key"] == end["dedup_key"]);
}

#[test]
fn no_spelling_of_a_private_address_and_no_redirect_is_followed() {
    let receiver = Receiver::start(&[302]);
    for host in ["localhost", "2130706433", "0x7f.1", "0.0.0.0", "[::1]", "[::ffff:127.0.0.1]"] {
        let settings =
            settings(json!({ "url": format!("https://{host}:{}/", receiver.port) }), host, &[]);
        let sent = Webhook::open_all(&settings).unwrap()[0].send(&notification(), SENDER, NOW);
        assert!(sent.unwrap_err().detail.contains("alerts.allow_networks"), "{host}");
    }
    let redirect = receiver.deliver(json!({}), &notification()).unwrap_err();
    assert!(redirect.detail.contains("redirects") && receiver.all().len() == 1);
    for url in ["https://a.org@b.org/hidden", "https://a.org.b.org/hidden", "ftp://a.org/hidden"] {
        let settings = settings(json!({ "url": url }), "a.org", &[]);
        let fault = Webhook::open_all(&settings).unwrap_err();
        assert_eq!(fault.path, "alerts.targets[0].url");
        assert!(!format!("{fault:?} {settings:?} {}", json!(settings)).contains("hidden"));
    }
}

#[test]
fn only_a_beginning_an_escalation_and_an_end_are_sent() {
    let mut state = AlertState::default();
    state.register(&["t"]);
    let mut report = |alerts: Vec<Alert>, is_silenced: bool| {
        state.set("scope", alerts, NOW);
        state.set("another", Vec::new(), NOW);
        state.notify(|_| is_silenced, NOW);
        state.pending("t").map(|sent| sent.status).collect::<Vec<_>>()
    };
    assert_eq!(report(vec![alert("a"), alert("b")], true), []);
    assert_eq!(report(vec![alert("a")], false), [Firing]);
    assert_eq!(report(vec![Alert { summary: "new".into(), ..alert("a") }], false), [Firing]);
    assert_eq!(report(vec![Alert { severity: Critical, ..alert("a") }], false), [Firing; 2]);
    assert_eq!(report(Vec::new(), true), [Firing, Firing, Resolved]);
}

/// A leader's alerts over time. Those about node 9 are silenced.
struct Timeline {
    state: AlertState,
    pager: Pager,
    start: Instant,
}

impl Timeline {
    fn new() -> Self {
        let pager = Pager::new(Duration::from_secs(60));
        Self { state: AlertState::default(), pager, start: Instant::now() }
    }

    /// Reports alerts, each as its name and its node, and returns those that page.
    fn pages(&mut self, second: u64, firing: &[&str]) -> Vec<String> {
        let alerts = firing.iter().map(|text| text.split_once(' ').unwrap());
        let alerts = alerts.map(|(name, node)| Alert::new(name, node, Warning, ""));
        // The wall clock steps by a day in each second.
        let at = TimestampMs(NOW.0 + second.cast_signed() * 86_400_000);
        self.state.set("scope", alerts.collect(), at);

        let is_silenced = |alert: &Alert| alert.subject == "9";
        let now = self.start + Duration::from_secs(second);
        self.pager.label(&mut self.state, &is_silenced, now, at);
        self.state.notify(is_silenced, at);

        let pages = self.state.firing.iter().filter(|known| known.page);
        pages.map(|known| format!("{} {}", known.alert.name, known.alert.subject)).collect()
    }
}

#[test]
fn restarts_silences_and_possible_losses_page_nobody() {
    let mut timeline = Timeline::new();

    for (began, restart) in [(0, "voter_down 1"), (240, "voter_down 2"), (480, "voter_down 1")] {
        let firing = [restart, "voter_down 9", "records_lost 1", "backup_old 3", "drift 1"];
        assert_eq!(timeline.pages(began, &firing), [""; 0]);
        assert_eq!(timeline.pages(began + 239, &firing), [""; 0]);
    }
}

#[test]
fn one_cause_pages_once_and_hides_no_other_cause() {
    let mut timeline = Timeline::new();
    let disk = ["backup_old 1", "voter_down 2", "copy_missing 2", "node_out_of_service 2"];
    timeline.pages(0, &disk);
    assert_eq!(timeline.pages(4_000, &disk), ["node_out_of_service 2"]);

    let more = [&disk[..], &["voter_down 3", "valkey_failing 1", "valkey_failing 4"]].concat();
    timeline.pages(5_000, &more);
    assert_eq!(
        timeline.pages(6_000, &more),
        ["node_out_of_service 2", "voter_down 3", "valkey_failing 1"]
    );

    // An alert that outlasts the page of its cause gets a whole delay.
    assert_eq!(timeline.pages(6_002, &["valkey_failing 4"]), [""; 0]);
    assert_eq!(timeline.pages(6_122, &["valkey_failing 4"]), ["valkey_failing 4"]);
}

#[test]
fn a_pager_gets_only_the_page_and_its_end() {
    let mut timeline = Timeline::new();
    timeline.pages(0, &["voter_down 1", "copy_missing 2"]);
    timeline.pages(240, &["voter_down 1", "copy_missing 2"]);
    timeline.pages(241, &[]);

    let receiver = Receiver::start(&[]);
    let target = json!({ "url": receiver.url(), "secret": SECRET, "page_only": true });
    let webhooks = Webhook::open_all(&settings(target, "127.0.0.1", &["127.0.0.1/32"])).unwrap();
    for sent in timeline.state.notifications.iter().filter(|sent| webhooks[0].accepts(sent)) {
        webhooks[0].send(sent, SENDER, NOW).unwrap();
    }

    let received = receiver.all();
    let types: Vec<_> = received.iter().map(|request| &request.body["type"]).collect();
    assert_eq!(types, ["alert.firing", "alert.resolved"]);

    let data = &received[0].body["data"];
    assert_eq!(data["page"], true);
    assert!(data["action"].as_str().unwrap().starts_with("Start the node"));
}

#[test]
fn a_storm_of_alerts_is_bounded_and_counted() {
    let mut state = AlertState::default();
    state.register(&["dead"]);
    for round in 0..5 {
        state.set("scope", (0..200).map(|number| alert(round * 200 + number)).collect(), NOW);
        state.notify(|_| false, NOW);
    }
    assert_eq!((state.firing.len(), state.notifications.len()), (FIRING_MAX, NOTIFICATIONS_MAX));
    assert_eq!(state.firing[0].alert.summary, "73 more alerts fire");
    assert_eq!(state.cursors["dead"].dropped + NOTIFICATIONS_MAX as u64, state.sequence);
}

#[test]
fn a_new_leader_retries_in_order_and_a_failing_target_delays_no_other() {
    let (healthy, failing) = (Receiver::start(&[400]), Receiver::start(&[503; 10_000]));
    let target = |name, receiver: &Receiver| {
        format!(
            "[[alerts.targets]]\nname = {name:?}\nurl = {:?}\nsecret = {SECRET:?}\n",
            receiver.url()
        )
    };
    let settings =
        "[alerts]\nallow_hosts = ['127.0.0.1']\nallow_networks = ['127.0.0.1/32']\nretry_ms = 20\n";
    let shop = Shop::open(
        &["eu"; 3],
        &[settings, &target("failing", &failing), &target("healthy", &healthy)].concat(),
    );
    let silence = |until| put("silence", "s", &json!({ "until": until, "comment": "a drill" }));
    change(&shop.cluster, &[silence("2999-01-01T00:00:00Z")]);
    shop.roll_out(
        "r",
        json!({ "changes": [stricter()], "steps": [{ "share": 5, "approval": "1h" }] }),
    );
    let silenced = shop.wait(1, "/v1/alerts", |list| list["alerts"][0]["silenced_by"] == "s");
    assert!(silenced["targets"][0]["pending"] == 0 && healthy.all().is_empty());
    change(&shop.cluster, &[silence("2000-01-01T00:00:00Z")]);
    shop.wait(1, "/v1/alerts", |list| {
        list["targets"][1]["dropped"] == 1 && failing.all().len() > 1
    });

    let old = shop.cluster.leader(0);
    let other = (old + 1) % 3;
    shop.cluster.signal(old, "-KILL");
    eventually(|| shop.cluster.leader(other), |leader| *leader != old);
    shop.verb(other, "r:abort");
    eventually(|| healthy.all(), |all| all.len() > 1);
    failing.statuses.lock().clear();
    shop.wait(other, "/v1/alerts", |list| list["targets"][0]["pending"] == 0);

    let describe = |it: &Received| (it.body["type"].clone(), it.headers["webhook-id"].clone());
    let sent: Vec<_> = healthy.all().iter().map(describe).collect();
    assert_eq!(sent.iter().map(|it| &it.0).collect::<Vec<_>>(), ["alert.firing", "alert.resolved"]);
    let (accepted, refused): (Vec<_>, Vec<_>) =
        failing.all().into_iter().partition(|it| it.status == 200);
    assert_eq!(accepted.iter().map(describe).collect::<Vec<_>>(), sent);
    assert!(refused.iter().all(|attempt| describe(attempt) == sent[0]));
    let log = std::fs::read_to_string(shop.cluster.nodes[old].dir.join("node.log")).unwrap();
    assert!(log.contains("an alert fires") && !log.contains("hidden") && !log.contains("whsec"));
}
