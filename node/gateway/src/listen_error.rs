//! The message for an address that the node cannot listen on.

use std::net::SocketAddr;

use verdict_config::error_messages::plain_io_error;

/// Describes why the node cannot listen on an address, and how to choose another one. `setting` is
/// the setting with the address.
#[must_use]
pub fn listen(address: SocketAddr, setting: &str, error: &std::io::Error) -> String {
    use std::io::ErrorKind as Kind;
    let other = SocketAddr::new(address.ip(), address.port().saturating_add(100));
    match error.kind() {
        Kind::AddrInUse => format!(
            "{address} cannot be listened on: another program listens there already, probably \
             another node (`verdict status` shows it; stop it with Ctrl-C or scripts/cluster-down). \
             Or choose another port: --set {setting}={other}"
        ),
        Kind::PermissionDenied => format!(
            "{address} cannot be listened on: this user may not use port {}. Choose one above 1023: \
             --set {setting}={}",
            address.port(),
            SocketAddr::new(address.ip(), 7700)
        ),
        Kind::AddrNotAvailable => format!(
            "{address} cannot be listened on: this machine has no address {}. Name one of its own, \
             for example --set {setting}=127.0.0.1:{}",
            address.ip(),
            address.port()
        ),
        _ => format!(
            "{address} cannot be listened on: {}. Choose another with --set {setting}={other}",
            plain_io_error(error)
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_reported_with_advice() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let error = std::net::TcpListener::bind(address).unwrap_err();
        let text = listen(address, "http.address", &error);
        assert!(text.contains("another node") && text.contains("--set http.address=127.0.0.1:"));
        assert!(!text.contains("os error"), "{text}");
    }
}
