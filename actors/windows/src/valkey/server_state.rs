//! The state that a server reports, and whether nodes may use it. It is pure.

use redis::InfoDict;

/// The first version of Redis whose scripts declare that they write. Valkey reports 7.2.
const VERSION_MIN: u32 = 7;

#[derive(Debug, Clone)]
pub(super) struct ServerState {
    /// The name of its process.
    pub run: String,
    pub used_bytes: u64,
    /// Its `maxmemory`, or else the memory of its machine.
    pub bytes_max: u64,
    pub evicted_keys: u64,
    /// The reason why no node may use it.
    pub refusal: Option<String>,
}

impl ServerState {
    /// Reads the response to `INFO`. `assumes_noeviction` counts only if that names no policy.
    pub fn read(info: &InfoDict, assumes_noeviction: bool) -> Self {
        let text = |name| info.get::<String>(name).unwrap_or_default();
        let number = |name| info.get::<u64>(name).unwrap_or(0);
        let major = text("redis_version").split('.').next().and_then(|part| part.parse().ok());

        let refusal = match text("maxmemory_policy").as_str() {
            _ if major < Some(VERSION_MIN) => {
                Some(format!("the server is older than Redis {VERSION_MIN}: upgrade it"))
            }
            "noeviction" => None,
            "" if assumes_noeviction => None,
            "" => Some(
                "the server hides its maxmemory-policy: check that it is noeviction, and set \
                 windows.valkey_assume_noeviction"
                    .to_owned(),
            ),
            policy => Some(format!(
                "the server may evict keys: change its maxmemory-policy from {policy} to noeviction"
            )),
        };

        Self {
            run: text("run_id"),
            used_bytes: number("used_memory"),
            bytes_max: Some(number("maxmemory"))
                .filter(|bytes| *bytes > 0)
                .unwrap_or_else(|| number("total_system_memory")),
            evicted_keys: number("evicted_keys"),
            refusal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_vouches_only_for_a_hidden_policy() {
        let is_refused = |line: &str, assumes_noeviction: bool| {
            let info = InfoDict::new(&format!("redis_version:7.2.4\r\n{line}"));
            ServerState::read(&info, assumes_noeviction).refusal.is_some()
        };

        assert!(is_refused("", false));
        assert!(!is_refused("", true));
        assert!(is_refused("maxmemory_policy:volatile-lru", true));
        assert!(!is_refused("maxmemory_policy:noeviction", false));
    }
}
