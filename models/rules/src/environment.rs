//! The context of a compilation: everything that a rule set may refer to.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::Schema;
use verdict_config::definition::{ListDefinition, TableDefinition};

use crate::{DerivedFacts, RuleLimits, WindowRead};

/// Context that a rule set is compiled in.
#[derive(Debug, Clone, Copy)]
pub struct Environment<'a> {
    /// Fields of the flow.
    pub schema: &'a Schema,
    /// The facts that the flow's stages derive.
    pub derived: &'a DerivedFacts,
    /// The windows that the flow names.
    pub windows: &'a [Arc<WindowRead>],
    /// The flow's money. Without it, windows take amounts as they are.
    pub money: Option<&'a Arc<crate::FlowMoney>>,
    /// Lists by name.
    pub lists: &'a BTreeMap<String, Arc<ListDefinition>>,
    /// Tables by name.
    pub tables: &'a BTreeMap<String, Arc<TableDefinition>>,
    /// Limits of the rule set.
    pub limits: RuleLimits,
}
