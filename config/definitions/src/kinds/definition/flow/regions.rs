//! The key `regions` of a flow: where it is served, and where its data may go.

use super::FlowDefinition;
use crate::name::is_plain_name;
use crate::{Code, Fault, Faults};

/// Maximum number of regions of a flow.
pub const REGIONS_MAX: usize = 32;

/// Returns whether a list of regions includes a region. The empty list includes all.
#[must_use]
pub fn allows_region(regions: &[String], region: &str) -> bool {
    regions.is_empty() || regions.iter().any(|allowed| allowed == region)
}

impl FlowDefinition {
    pub(super) fn region_faults(&self) -> Faults {
        if self.regions.len() > REGIONS_MAX {
            let message = format!("a flow has at most {REGIONS_MAX} regions");
            return vec![Fault::new(Code::LimitExceeded, "regions", message)];
        }
        let fault = |(position, region): (usize, &String)| {
            let path = format!("regions[{position}]");
            if !is_plain_name(region) {
                let message = format!("{region:?}: {}", Code::InvalidName.advice());
                return Some(Fault::new(Code::InvalidName, path, message));
            }
            self.regions[..position].contains(region).then(|| {
                let message = format!("{region:?} is listed twice: keep one of the two");
                Fault::new(Code::DuplicateName, path, message)
            })
        };
        self.regions.iter().enumerate().filter_map(fault).collect()
    }
}
