//! The members of the cluster: tokens, joining, certificates and their audit.

pub mod audit;
pub mod certificate_authority;
pub mod clones;
pub mod enrolment;
pub mod forming;
pub(crate) mod greeting;
pub mod join;
pub(crate) mod member_objects;
pub mod members;
pub mod observation;
pub(crate) mod presence;
pub mod provided_certificates;
pub(crate) mod renewal;
pub mod rotation;
pub mod secret_keys;
pub mod token;
pub mod voter_regions;
