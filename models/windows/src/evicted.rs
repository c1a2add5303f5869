//! The series that a shard has dropped. Four bytes of each name distinguish an evicted key from a new one.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use verdict_rules::window::WindowSpan;

use crate::marks::{Mark, Marks};

const GENERATIONS_MAX: usize = 8;
const GENERATION_NAMES_MIN: usize = 4_096;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Generation {
    /// The low bits of the names, ascending.
    names: Vec<u32>,
    marks: Marks,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Evicted {
    /// Series whose window had ended. Only a late request misses them.
    pub ended: Marks,
    /// Evictions whose names are forgotten, so that any absent series may be among them.
    pub unnamed: Marks,
    generations: VecDeque<Generation>,
}

impl Evicted {
    /// Adds evicted series. A generation has as many names as the shard holds series.
    pub fn add(&mut self, evicted: &[(u128, Mark)], held: usize) {
        if evicted.is_empty() {
            return;
        }
        let has_room = |it: &mut Generation| it.names.len() < held.max(GENERATION_NAMES_MIN);
        let mut newest = self.generations.pop_back_if(has_room).unwrap_or_default();
        newest.names.reserve_exact(evicted.len());
        for (name, mark) in evicted {
            newest.names.push(*name as u32);
            newest.marks.raise(*mark);
        }
        // This sort merges the new names into the sorted ones.
        newest.names.sort();
        self.generations.push_back(newest);
        if self.generations.len() > GENERATIONS_MAX
            && let Some(oldest) = self.generations.pop_front()
        {
            oldest.marks.iter().for_each(|mark| self.unnamed.raise(mark));
        }
    }

    /// Returns the time until which an absent series may have had events.
    pub fn until_ms(&self, name: u128, span: WindowSpan) -> i64 {
        let of_all = self.ended.until_ms(span).max(self.unnamed.until_ms(span));
        let named =
            self.generations.iter().filter(|it| it.names.binary_search(&(name as u32)).is_ok());
        named.map(|it| it.marks.until_ms(span)).fold(of_all, i64::max)
    }

    /// Returns the marks for a reader without the names.
    pub fn marks(&self) -> Marks {
        let mut all = self.early_marks();
        self.ended.iter().for_each(|mark| all.raise(mark));
        all
    }

    /// Returns the same for the series whose window had not ended.
    pub fn early_marks(&self) -> Marks {
        let mut all = self.unnamed.clone();
        let named = self.generations.iter().flat_map(|generation| generation.marks.iter());
        named.for_each(|mark| all.raise(mark));
        all
    }
}
