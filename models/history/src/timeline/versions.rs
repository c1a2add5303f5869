//! Versions of a flow that share one set of windows, as the arms of a rollout do.

use std::sync::Arc;

use verdict_config::flags::FlagSet;
use verdict_decisions::CompiledFlow;

use super::Timeline;

impl Timeline {
    /// Lets another version of the flow begin and count the next decisions. It may have other models
    /// and thresholds. The caller has checked that its fields and windows are the same.
    pub fn use_version(&mut self, flow: &Arc<CompiledFlow>, flags: &Arc<FlagSet>) {
        self.flow = Arc::clone(flow);
        self.flags = Arc::clone(flags);
    }
}
