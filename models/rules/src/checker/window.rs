//! Type checks of windows: their calls, and the names that a flow gives them.

use std::sync::Arc;

use verdict_config::{Code, FieldType};

use super::{Checker, Typed, compile_key_part, describe_node};
use crate::duration;
use crate::grouping_key::PARTS_MAX;
use crate::resources::{window_result, window_value_problem};
use crate::syntax::{Node, NodeKind};
use crate::unknown_names::unknown_name;
use crate::{GroupingKey, KeyPart, Slot, WINDOW_PREFIX, WindowFunction, WindowRead};

/// Returns the parts of a call's key, which may be a list.
pub(super) fn key_nodes(key: &Node) -> &[Node] {
    match &key.kind {
        NodeKind::List(parts) => parts,
        _ => std::slice::from_ref(key),
    }
}

impl Checker<'_, '_> {
    /// Checks a name of the form `windows.NAME`.
    pub(super) fn named_window(&mut self, node: &Node, name: &str) -> Option<(Slot, FieldType)> {
        let known = self.builder.environment.windows;
        let Some(read) = known.iter().find(|read| read.text == name) else {
            let names = known.iter().filter_map(|read| read.text.strip_prefix(WINDOW_PREFIX));
            let short = name.strip_prefix(WINDOW_PREFIX).unwrap_or(name);
            let mut message = unknown_name("window", short, names);
            if known.is_empty() {
                message.push_str(": define it under `windows` in the flow");
            }
            self.add_fault(Code::RuleUnknownField, node, &message);
            return None;
        };
        Some((self.builder.window(WindowRead::clone(read)), read.result))
    }

    /// Checks a call of a window function.
    pub(super) fn window_call(
        &mut self,
        node: &Node,
        function: WindowFunction,
        arguments: &[Node],
    ) -> Option<Typed> {
        let read = self.window_read(node, function, arguments)?;
        let result = read.result;
        let slot = self.builder.window(read);
        Some(self.read_slot(node, slot, result))
    }

    fn window_read(
        &mut self,
        node: &Node,
        function: WindowFunction,
        arguments: &[Node],
    ) -> Option<WindowRead> {
        let needed = 2 + usize::from(function.has_value());
        let is_exact = |last: &Node| matches!(&last.kind, NodeKind::Name(it) if &**it == "exact");
        let (length, key, value, exact) = match arguments.split_at_checked(needed) {
            Some(([length, key, value @ ..], [])) => (length, key, value.first(), false),
            Some(([length, key, value @ ..], [last])) if is_exact(last) => {
                (length, key, value.first(), true)
            }
            _ => return self.add_window_usage(node, function, arguments.len()),
        };
        let mark = self.reads.len();
        let window_ms = self.window_ms(length);
        let grouping = self.grouping_key(key);
        let value_field = value.map(|value| self.fact(value));
        // A window's value is a fact of its own. The rule does not read the facts that it is
        // computed from.
        self.reads.truncate(mark);
        let window_ms = window_ms?;
        let grouping = grouping?;
        if grouping.fields().iter().any(|slot| self.is_derived(*slot))
            || value_field.flatten().is_some_and(|(slot, _)| self.is_derived(slot))
        {
            return self.add_type_fault(node, "windows count input fields, not what stages derive");
        }
        if let Some(fault) = grouping.find_fault() {
            self.add_fault(fault.code, key, &fault.message);
            return None;
        }
        let value_field = match value_field {
            Some(found) => Some(found?),
            None => None,
        };
        if let Some((value, (slot, _))) = value.zip(value_field)
            && let Some((_, field)) = self.builder.environment.schema.field(slot)
            && let Some(problem) = window_value_problem(function, field)
        {
            return self.add_type_fault(value, &format!("{} {problem}", describe_node(value)));
        }
        let length = duration::canonical(window_ms);
        let rest: String = arguments.iter().skip(1).map(|node| format!(", {node}")).collect();
        let money = self.builder.environment.money.filter(|money| {
            value_field.is_some_and(|(value, _)| {
                money.would_mix(function, &grouping.plain_fields(), value)
            })
        });
        Some(WindowRead {
            money: money.cloned(),
            function,
            window_ms,
            key_field: grouping.number(),
            grouping: Arc::new(grouping),
            value_field: value_field.map(|(slot, _)| slot),
            result: window_result(function, value_field.map(|(_, of)| of)),
            text: format!("{}(\"{length}\"{rest})", function.as_str()),
            exact,
            named: None,
            storage: Default::default(),
        })
    }

    fn grouping_key(&mut self, node: &Node) -> Option<GroupingKey> {
        // One part too many is enough for the fault.
        let nodes = key_nodes(node).iter().take(PARTS_MAX + 1);
        nodes.map(|part| self.key_part(part)).collect::<Option<_>>().map(GroupingKey::new)
    }

    fn key_part(&mut self, node: &Node) -> Option<KeyPart> {
        if let NodeKind::Name(name) = &node.kind {
            let (slot, field_type) = self.fact(node)?;
            return Some(KeyPart::from_field(name, slot, field_type));
        }

        let compiled = compile_key_part(node, self.text, self.path, self.builder.environment);
        compiled.map_err(|faults| self.faults.extend(faults)).ok()
    }

    fn is_derived(&self, slot: Slot) -> bool {
        (self.builder.built.derived_from..self.builder.built.windows_from).contains(&slot)
    }

    fn window_ms(&mut self, node: &Node) -> Option<u64> {
        let milliseconds = self.duration_literal(node)?;
        let length = u64::try_from(milliseconds).unwrap_or(0);
        if (1_000..=crate::window::SHORT_MS_MAX).contains(&length) {
            return Some(length);
        }
        self.add_type_fault(
            node,
            "a window is 1 second to 90 days long: name a longer one in the flow",
        )
    }

    fn add_window_usage<T>(
        &mut self,
        node: &Node,
        function: WindowFunction,
        count: usize,
    ) -> Option<T> {
        let name = function.as_str();
        let value = match function {
            WindowFunction::Count | WindowFunction::SinceLast | WindowFunction::FirstSeen => "",
            WindowFunction::Distinct | WindowFunction::Last => ", field",
            _ => ", amount",
        };
        let message = format!(
            "{name} does not take {count} arguments: write {name}(\"24h\", key{value}); only the \
             word exact may follow, and a window with a condition belongs under `windows` in the flow"
        );
        self.add_type_fault(node, &message)
    }
}
