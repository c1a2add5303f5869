//! People's entries and removals, which rules read beside the values of lists.
//!
//! Rules are compiled against a list's value only, so a block changes no flow. [`ListEdits`] has the
//! rows of one revision, [`ListView`] what one decision saw of them, and [`ListHistory`] their past.

mod history;
mod indexes;
mod names;
mod readers;
mod view;

pub use self::history::ListHistory;
pub use self::indexes::ListEdits;
pub use self::names::{NameResult, with_entries};
pub use self::readers::ListReader;
pub use self::view::ListView;
