//! A name that may be absent: `null` in JSON, and the empty text in records.
//!
//! Stored records have a plain text in this place, so their form cannot become an option.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub fn serialize<S: Serializer>(name: &Option<Arc<str>>, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        name.serialize(serializer)
    } else {
        serializer.serialize_str(name.as_deref().unwrap_or_default())
    }
}

pub fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Arc<str>>, D::Error> {
    if deserializer.is_human_readable() {
        return Option::deserialize(deserializer);
    }
    Arc::<str>::deserialize(deserializer).map(|name| Some(name).filter(|name| !name.is_empty()))
}
