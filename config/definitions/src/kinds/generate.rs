//! The macro that turns the rows of the table into types.

/// Implements [`FromText`](super::FromText).
macro_rules! text_parsers {
    ($($value:ty),+ $(,)?) => {$(
        impl super::FromText for $value {
            #[inline(never)]
            fn from_text(text: &[u8]) -> serde_json::Result<Self> {
                serde_json::from_slice(text)
            }
        }
    )+};
}

/// Generates [`ObjectKind`](super::ObjectKind), [`ObjectType`](super::ObjectType) and
/// [`ObjectValue`](super::ObjectValue) from rows:
///
/// ```text
/// /// What it is.
/// Kind = "spelling": ValueType {
///     /// A group of names with its own meaning.
///     Group(NamePattern): ValueType,
/// },
/// ```
macro_rules! kinds {
    ($(
        $(#[doc = $doc:literal])+ $(#[cfg($condition:meta)])? $kind:ident = $spelling:literal: $value:ty {
            $( $(#[doc = $group_doc:literal])+ $group:ident($pattern:expr): $group_value:ty, )*
        },
    )+) => {
        $( $(#[cfg($condition)])? text_parsers!($value); )+

        /// Kinds of catalogue objects. Only append new ones, because the order is part of stored
        /// envelopes.
        #[derive(
            Debug,
            Clone,
            Copy,
            PartialEq,
            Eq,
            Hash,
            PartialOrd,
            Ord,
            Serialize,
            Deserialize,
            schemars::JsonSchema,
        )]
        pub enum ObjectKind {
            $( $(#[doc = $doc])+ $(#[cfg($condition)])? #[serde(rename = $spelling)] $kind, )+
        }

        impl ObjectKind {
            /// Every kind.
            pub const ALL: [Self; [$( $(#[cfg($condition)])? $spelling ),+].len()] =
                [$( $(#[cfg($condition)])? Self::$kind ),+];

            /// Returns the kind as written in paths and JSON.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $( $(#[cfg($condition)])? Self::$kind => $spelling, )+
                }
            }

            /// Returns the row of the kind itself, without the groups of names in it.
            #[must_use]
            pub const fn object_type(self) -> ObjectType {
                match self {
                    $( $(#[cfg($condition)])? Self::$kind => ObjectType::$kind, )+
                }
            }
        }

        /// A row of the table: a kind, or the objects of a kind whose names give them a meaning of
        /// their own.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ObjectType {
            $(
                $(#[doc = $doc])+ $(#[cfg($condition)])? $kind,
                $( $(#[doc = $group_doc])+ $group, )*
            )+
        }

        impl ObjectType {
            /// Every row.
            pub const ALL: &'static [Self] = &[
                $( $(#[cfg($condition)])? Self::$kind, $( Self::$group, )* )+
            ];

            /// Returns the row of an object. The name need not be valid.
            #[must_use]
            pub fn of(kind: ObjectKind, name: &str) -> Self {
                match kind {
                    $( $(#[cfg($condition)])? ObjectKind::$kind => {
                        $( if $pattern.matches(name) { return Self::$group; } )*
                        let _ = name;
                        Self::$kind
                    } )+
                }
            }

            /// Returns the kind of the objects.
            #[must_use]
            pub const fn kind(self) -> ObjectKind {
                match self {
                    $( $(#[cfg($condition)])? Self::$kind $( | Self::$group )* => ObjectKind::$kind, )+
                }
            }

            /// Returns the facts about the objects.
            #[must_use]
            pub const fn properties(self) -> &'static Properties {
                match self { $(
                    $(#[cfg($condition)])? Self::$kind => &<$value as Kind>::PROPERTIES,
                    $( Self::$group => &<$group_value as Kind>::PROPERTIES, )*
                )+ }
            }

            /// Parses a value and checks it, without a look at other objects.
            ///
            /// # Errors
            /// Every fault with its path.
            pub fn parse(self, name: &str, json: &Json) -> Result<ObjectValue, Faults> {
                Ok(match self { $(
                    $(#[cfg($condition)])? Self::$kind => {
                        ObjectValue::$kind(Box::new(<$value as Kind>::parse(name, json)?))
                    }
                    $( Self::$group => {
                        ObjectValue::$group(Box::new(<$group_value as Kind>::parse(name, json)?))
                    } )*
                )+ })
            }

            /// Returns the faults of a value in text form: the same as [`Self::parse`] gives, and
            /// keys that are written twice.
            #[must_use]
            pub fn validate_text(self, name: &str, text: &[u8]) -> Faults {
                match self { $(
                    $(#[cfg($condition)])? Self::$kind => validate_text::<$value>(name, text),
                    $( Self::$group => validate_text::<$group_value>(name, text), )*
                )+ }
            }

            /// Returns the references of a stored value.
            #[must_use]
            pub fn references_in_text(self, text: &[u8], parts_of: &PartsOf<'_>) -> Vec<Reference> {
                match self { $(
                    $(#[cfg($condition)])? Self::$kind => <$value>::references_in_text(text, parts_of),
                    $( Self::$group => <$group_value>::references_in_text(text, parts_of), )*
                )+ }
            }

            /// Returns the parts of a stored value that references can name.
            #[must_use]
            pub fn parts_in_text(self, text: &[u8]) -> BTreeSet<String> {
                match self { $(
                    $(#[cfg($condition)])? Self::$kind => <$value>::parts_in_text(text),
                    $( Self::$group => <$group_value>::parts_in_text(text), )*
                )+ }
            }

            /// Returns what other objects are compiled against, or `None` if that is the whole
            /// value.
            #[must_use]
            pub fn interface_in_text(self, text: &[u8]) -> Option<Vec<Vec<u8>>> {
                match self { $(
                    $(#[cfg($condition)])? Self::$kind => <$value>::interface_in_text(text),
                    $( Self::$group => <$group_value>::interface_in_text(text), )*
                )+ }
            }

            /// Returns the JSON Schema of a value.
            #[must_use]
            pub fn schema(self) -> Json {
                match self { $(
                    $(#[cfg($condition)])? Self::$kind => schemars::schema_for!($value).to_value(),
                    $( Self::$group => schemars::schema_for!($group_value).to_value(), )*
                )+ }
            }
        }

        /// A parsed and checked value.
        #[derive(Debug, Clone, PartialEq)]
        pub enum ObjectValue {
            $(
                $(#[doc = $doc])+ $(#[cfg($condition)])? $kind(Box<$value>),
                $( $(#[doc = $group_doc])+ $group(Box<$group_value>), )*
            )+
        }

        impl ObjectValue {
            /// Returns the value as YAML.
            ///
            /// # Errors
            /// None for values that were parsed.
            pub fn to_yaml(&self) -> Result<String, serde_saphyr::ser::Error> {
                match self { $(
                    $(#[cfg($condition)])? Self::$kind(value) => serde_saphyr::to_string(&**value),
                    $( Self::$group(value) => serde_saphyr::to_string(&**value), )*
                )+ }
            }
        }
    };
}
