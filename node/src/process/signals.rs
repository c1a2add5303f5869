//! Signals of a node process: SIGTERM and SIGINT drain it, and SIGHUP reloads its certificate.
//!
//! After SIGTERM the node first fails its readiness for `node.drain_delay_ms`. A second signal ends
//! that delay.

use std::io::IsTerminal;
use std::sync::Arc;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use verdict_server::listener::StopNotice;
use verdict_server::listener::tls::HttpCertificate;
use verdict_supervision::spawn;

use super::events::{EventHandler, NodeEvent};
use crate::node_error::NodeError;

/// Returns a future that ends with the first SIGTERM or SIGINT after this call.
pub(super) fn stop_signal() -> Result<impl Future<Output = ()>, NodeError> {
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

fn listen(kind: SignalKind) -> Result<Signal, NodeError> {
    signal(kind).map_err(|error| NodeError::Process(error.to_string()))
}

/// Handles signals until one of them, or another task, cancels `stop`.
pub(super) fn watch_signals(
    tasks: &TaskTracker,
    stop: &CancellationToken,
    notice: StopNotice,
    certificate: Option<Arc<HttpCertificate>>,
    on_event: EventHandler,
) -> Result<(), NodeError> {
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut hangup = listen(SignalKind::hangup())?;
    let (stop, had_terminal) = (stop.clone(), std::io::stdout().is_terminal());
    tasks.spawn(async move {
        loop {
            tokio::select! {
                _ = terminate.recv() => {
                    tokio::select! {
                        () = notice.give() => break,
                        _ = terminate.recv() => break,
                        _ = interrupt.recv() => break,
                        () = stop.cancelled() => return,
                    }
                }
                _ = interrupt.recv() => break,
                _ = hangup.recv() => {}
                () = stop.cancelled() => return,
            }
            // A terminal that closes sends SIGHUP, too. The node must not outlive it unseen.
            if had_terminal && !std::io::stdout().is_terminal() {
                return stop.cancel();
            }
            tracing::info!("SIGHUP: certificates are read again; other settings need a restart");
            if let Some(certificate) = certificate.clone() {
                // A panic is counted, and the previous certificate stays.
                let _ = spawn::blocking("certificate", move || certificate.reload()).await;
            }
        }
        on_event(NodeEvent::Draining);
        stop.cancel();
    });
    Ok(())
}
