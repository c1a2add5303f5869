//! The objects of a store below a prefix, as a store of their own.

use std::ops::Range;
use std::sync::Arc;

use crate::object::{Backend, Content, Object, Output, StoreError};

pub(crate) struct Prefixed {
    pub whole: Arc<dyn Backend>,
    /// It ends in `/`.
    pub prefix: String,
}

impl Prefixed {
    fn whole_name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl Backend for Prefixed {
    fn put(&self, name: &str, content: Content<'_>) -> Result<(), StoreError> {
        self.whole.put(&self.whole_name(name), content)
    }

    fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        output: &mut dyn Output,
    ) -> Result<(), StoreError> {
        self.whole.get(&self.whole_name(name), range, output)
    }

    fn list(&self, prefix: &str) -> Result<Vec<Object>, StoreError> {
        let shorten = |object: Object| {
            let name = object.name.strip_prefix(&self.prefix)?.to_owned();
            Some(Object { name, bytes: object.bytes })
        };
        Ok(self.whole.list(&self.whole_name(prefix))?.into_iter().filter_map(shorten).collect())
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.whole.delete(&self.whole_name(name))
    }
}
