//! Budgets that follow the memory of a node, so that its defaults fit into a container.

use super::Settings;

/// Memory of the program and of all that has no budget.
const RESERVED_BYTES: u64 = 96 << 20;
/// Memory from which every budget has its full default.
const FULL_BYTES: u64 = 10 << 30;
/// The least value of `node.memory_bytes`. A lower limit counts as this one.
pub(super) const MEMORY_BYTES_MIN: u64 = 128 << 20;
/// The memory from which the cache of results has its whole default size.
const WHOLE_CACHE_BYTES: u64 = 1 << 30;
/// Fewer concurrent requests would shed the ordinary load of a few clients.
const REQUESTS_MIN: usize = 64;
/// The memory of a busy series of a window.
const SERIES_BYTES: u64 = 2 << 10;

impl Settings {
    /// Returns the memory that budgets may share. An unknown memory counts as ample.
    #[must_use]
    pub fn usable_memory_bytes(&self) -> u64 {
        let known = Some(self.node.memory_bytes).filter(|bytes| *bytes > 0);
        known.unwrap_or(FULL_BYTES).max(MEMORY_BYTES_MIN) - RESERVED_BYTES
    }

    /// Lowers each budget that has its default value, in proportion to the memory.
    pub fn fit_to_memory(&mut self, memory_bytes: u64) {
        let usable = memory_bytes.clamp(MEMORY_BYTES_MIN, FULL_BYTES) - RESERVED_BYTES;
        let scale = |default: u64| default * (usable >> 20) / ((FULL_BYTES - RESERVED_BYTES) >> 20);
        let defaults = Self::default();
        for (bytes, default) in [
            (&mut self.inference.models_bytes_max, defaults.inference.models_bytes_max),
            (&mut self.experiments.rows_bytes_max, defaults.experiments.rows_bytes_max),
        ] {
            if *bytes == default {
                *bytes = scale(default);
            }
        }
        let journal = &mut self.journal;
        if journal.window_bytes_max == defaults.journal.window_bytes_max {
            // A default must not evict series for which an operator has asked.
            let has_own_bound = journal.window_keys_max != defaults.journal.window_keys_max;
            let asked = if has_own_bound { journal.window_keys_max as u64 } else { 0 };
            journal.window_bytes_max =
                scale(journal.window_bytes_max).max(asked.saturating_mul(SERIES_BYTES));
        }
        let cached = &mut self.inference.cache_entries_max;
        if *cached == defaults.inference.cache_entries_max && memory_bytes < WHOLE_CACHE_BYTES {
            *cached /= 2;
        }
        for (count, default, least) in [
            (&mut self.journal.window_keys_max, defaults.journal.window_keys_max, 0),
            (&mut self.windows.request_ids_max, defaults.windows.request_ids_max, 0),
            (&mut self.http.requests_max, defaults.http.requests_max, REQUESTS_MIN),
        ] {
            if *count == default {
                *count = least.max(scale(default as u64) as usize);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_memory_gives_valid_settings_and_enough_gives_the_defaults() {
        for bytes in [0, 256 << 20, 4 << 30, FULL_BYTES, u64::MAX] {
            let mut settings = Settings::default();
            settings.fit_to_memory(bytes);
            assert_eq!(settings.validate(), []);
            assert_eq!(settings == Settings::default(), bytes >= FULL_BYTES);
        }
    }
}
