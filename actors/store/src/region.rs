//! The region in which a store lies. The archive and the backups keep limited flows out of other regions.

use verdict_config::definition::allows_region;

use crate::{Store, StoreError};

/// The object that names the cluster's region in which the store lies.
const REGION: &str = "region";
const NAME_CHARS_MAX: usize = 64;

impl Store {
    /// Returns the region of the first node that used the store; `None` for a new store.
    ///
    /// # Errors
    /// The store fails.
    pub fn region(&self) -> Result<Option<String>, StoreError> {
        let bytes = match self.get(REGION, None) {
            Err(StoreError::Absent(_)) => return Ok(None),
            bytes => bytes?,
        };
        Ok(Some(String::from_utf8_lossy(&bytes).trim().chars().take(NAME_CHARS_MAX).collect()))
    }

    /// Checks that the records of some flows, each with its regions, may go here from a node in `region`.
    /// A new store gets that region.
    ///
    /// # Errors
    /// The store fails, or lies outside a flow's regions.
    pub fn check_region(
        &self,
        region: &str,
        flows: &[(String, Vec<String>)],
    ) -> Result<(), StoreError> {
        let Some(named) = self.region()? else {
            return self.put(REGION, format!("{region}\n").as_bytes());
        };

        for (name, regions) in flows {
            if allows_region(regions, region) && !allows_region(regions, &named) {
                return Err(StoreError::Failed(format!(
                    "the store's object `{REGION}` says that it lies in {named}, where the records \
                     of the flow {name} must not go: give the nodes of {region} their own store, or \
                     correct that object"
                )));
            }
        }
        Ok(())
    }
}
