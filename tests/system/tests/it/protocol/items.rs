//! The topics and the serializable types of a source file, without what no message depends on:
//! comments, visibility, module paths and skipped fields.

use std::collections::BTreeMap;
use std::path::PathBuf;

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// A type or a topic.
#[derive(Default)]
pub struct Item {
    /// Its description.
    pub text: String,
    /// The paths in it, such as `verdict_config`, `Code`.
    pub paths: Vec<Vec<String>>,
    is_private: bool,
}

/// The items at the top level of a file.
#[derive(Default)]
pub struct Source {
    pub path: PathBuf,
    pub topics: Vec<Item>,
    pub types: BTreeMap<String, Item>,
    crate_name: String,
    /// The first segment of the `use` that has a name.
    imports: BTreeMap<String, String>,
}

impl Source {
    pub fn parse(package: &str, path: PathBuf, text: &str) -> Self {
        let mut source = Self { path, crate_name: package.replace('-', "_"), ..Self::default() };

        for tokens in split_items(text.parse().unwrap()) {
            let words: Vec<String> = tokens.iter().filter_map(word).collect();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            match words.strip_prefix(&["pub"]).unwrap_or(&words) {
                ["use", first, ..] => source.add_imports(first, tokens),
                ["impl", .., "Topic", "for", name] => source.topics.push(topic(name, &tokens)),
                [keyword @ ("struct" | "enum" | "type"), name, ..] => {
                    let is_serializable = *keyword == "type"
                        || tokens.iter().any(|token| is_attribute(token, "derive", "erialize"))
                        || text.contains(&format!("Serialize for {name}"));
                    if is_serializable {
                        let mut item = Item { is_private: words[0] != "pub", ..Item::default() };
                        item.add(&tokens, false);
                        source.types.insert((*name).to_owned(), item);
                    }
                }
                ["vocabulary"] => source.types.extend(vocabulary(&tokens)),
                _ => {}
            }
        }
        source
    }

    fn add_imports(&mut self, first: &str, tokens: Vec<TokenTree>) {
        for token in tokens {
            if let TokenTree::Group(group) = &token {
                self.add_imports(first, group.stream().into_iter().collect());
            }
            self.imports.extend(word(&token).map(|name| (name, first.to_owned())));
        }
    }

    fn module_folder(&self) -> PathBuf {
        if self.path.ends_with("lib.rs") {
            self.path.with_file_name("")
        } else {
            self.path.with_extension("")
        }
    }

    /// Returns the types that a path in this file may mean. In doubt it returns too many.
    pub fn resolve<'a>(
        &'a self,
        path: &[String],
        sources: &'a [Self],
    ) -> Vec<(&'a Self, &'a Item)> {
        let name = &path[path.len() - 1];
        if let Some(item) = self.types.get(name).filter(|_| path.len() == 1) {
            return vec![(self, item)];
        }

        let first = self.imports.get(&path[0]).unwrap_or(&path[0]);
        let is_other_crate = first.starts_with("verdict_");
        let crate_name = if is_other_crate { first } else { &self.crate_name };

        let mut found: Vec<_> =
            sources.iter().filter_map(|source| Some((source, source.types.get(name)?))).collect();
        found.retain(|(source, item)| {
            !item.is_private || self.path.starts_with(source.module_folder())
        });

        let is_in_crate = |(source, _): &(&Self, &Item)| source.crate_name == *crate_name;
        // A crate may export a type of another one.
        let may_be_exported = is_other_crate || first == "crate" || first == "super";
        if found.iter().any(is_in_crate) || !may_be_exported {
            found.retain(is_in_crate);
        }
        found
    }
}

impl Item {
    /// Describes tokens. A name at the top level of an enum's body is a variant, and no type.
    fn add(&mut self, tokens: &[TokenTree], are_variants: bool) {
        let mut is_enum = false;
        let mut path = Vec::new();
        let mut rest = tokens;
        while let [token, tail @ ..] = rest {
            rest = tail;
            match (token, tail) {
                _ if is_attribute(token, "serde", "(skip)") => rest = after_field(tail),
                (TokenTree::Punct(_), [TokenTree::Group(attribute), ..]) if is(token, '#') => {
                    if !is_attribute(&tail[0], "serde", "(skip)") {
                        self.add_attribute(attribute);
                        rest = &tail[1..];
                    }
                }
                (TokenTree::Ident(name), [TokenTree::Group(_), after @ ..]) if name == "pub" => {
                    rest = if is_visibility(&tail[0]) { after } else { tail };
                }
                (TokenTree::Ident(name), _) if name == "pub" => {}
                (TokenTree::Ident(name), [one, two, after @ ..])
                    if is(one, ':') && is(two, ':') =>
                {
                    path.push(name.to_string());
                    rest = after;
                }
                (TokenTree::Ident(name), _) => {
                    is_enum |= name == "enum";
                    self.push_word(&name.to_string());
                    path.push(name.to_string());
                    self.paths.extend(Some(std::mem::take(&mut path)).filter(|_| !are_variants));
                }
                (TokenTree::Group(group), _) => self.add_group(group, is_enum),
                (TokenTree::Literal(literal), _) => self.push_word(&literal.to_string()),
                (TokenTree::Punct(punct), _) => self.text.push(punct.as_char()),
            }
        }
        self.text.truncate(self.text.trim_end_matches([',', ';']).len());
    }

    fn add_group(&mut self, group: &Group, are_variants: bool) {
        let (open, close) = match group.delimiter() {
            Delimiter::Brace => ("{", '}'),
            Delimiter::Bracket => ("[", ']'),
            Delimiter::Parenthesis | Delimiter::None => ("(", ')'),
        };
        self.push_word(open);
        self.add(&Vec::from_iter(group.stream()), are_variants);
        self.text.push(close);
    }

    fn add_attribute(&mut self, attribute: &Group) {
        let tokens = Vec::from_iter(attribute.stream());
        if tokens.first().and_then(word).is_some_and(|name| name == "serde") {
            self.add(&tokens, false);
            // `into = "Stored"` names the type that travels.
            let text = attribute.to_string();
            let values = text.split('"').skip(1).step_by(2);
            self.paths.extend(values.map(|value| value.split("::").map(str::to_owned).collect()));
        }
    }

    fn push_word(&mut self, word: &str) {
        if !self.text.is_empty() && !self.text.ends_with(['{', '[', '(', '<', '=']) {
            self.text.push(' ');
        }
        self.text.push_str(word);
    }
}

/// Describes an `impl Topic` by its request, its constants and its response.
fn topic(request: &str, tokens: &[TokenTree]) -> Item {
    let mut item = Item { text: format!("topic {request}"), ..Item::default() };
    item.paths.push(vec![request.to_owned()]);
    let Some(TokenTree::Group(body)) = tokens.last() else { return item };

    for member in split_items(body.stream()) {
        let words: Vec<String> = member.iter().filter_map(word).collect();
        let value = member.iter().position(|token| is(token, '='));
        if let ([keyword, name, ..], Some(value)) = (&words[..], value)
            && (keyword == "const" || name == "Response")
        {
            item.push_word(name);
            item.add(&member[value..], false);
        }
    }
    item
}

/// Describes the enum that a call of the macro `vocabulary!` defines.
fn vocabulary(tokens: &[TokenTree]) -> Option<(String, Item)> {
    let TokenTree::Group(call) = tokens.last()? else { return None };
    let TokenTree::Group(variants) = call.stream().into_iter().last()? else { return None };
    let name = call.stream().into_iter().find_map(|token| word(&token))?;

    let mut item = Item { text: format!("enum {name}"), ..Item::default() };
    item.add_group(&variants, true);
    Some((name, item))
}

/// Splits tokens after each `;` and each block.
fn split_items(stream: TokenStream) -> Vec<Vec<TokenTree>> {
    let tokens = Vec::from_iter(stream);
    let is_end = |token: &TokenTree| match token {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        other => is(other, ';'),
    };
    tokens.split_inclusive(is_end).map(<[TokenTree]>::to_vec).collect()
}

/// Returns the tokens after the next comma outside of `<` and `>`.
fn after_field(tokens: &[TokenTree]) -> &[TokenTree] {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate() {
        depth += i32::from(is(token, '<')) - i32::from(is(token, '>'));
        if depth == 0 && is(token, ',') {
            return &tokens[index + 1..];
        }
    }
    &[]
}

fn word(token: &TokenTree) -> Option<String> {
    matches!(token, TokenTree::Ident(_)).then(|| token.to_string())
}

fn is(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}

fn is_visibility(token: &TokenTree) -> bool {
    ["(crate)", "(super)", "(in "].iter().any(|start| token.to_string().starts_with(start))
}

fn is_attribute(token: &TokenTree, name: &str, content: &str) -> bool {
    let TokenTree::Group(group) = token else { return false };
    let first = group.stream().into_iter().next();
    first.as_ref().and_then(word).is_some_and(|first| first == name)
        && group.to_string().contains(content)
}
