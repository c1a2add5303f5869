//! The inputs of one operator, and the budget that it must ask before it takes memory or time.

use super::{Data, Result, Tensor};

/// Work of writing one value, in multiply-adds.
const WORK_PER_VALUE: u64 = 16;

/// A compiled node.
pub type Operator = Box<dyn Fn(&mut Call<'_>) -> Result<Vec<Tensor>> + Send + Sync>;

/// Limits for one row.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Maximum number of computed values that exist at one time.
    values_max: usize,
    /// Maximum work in multiply-adds.
    work_max: u64,
    /// Work so far.
    pub work: u64,
    /// Whether the row is invented, so that unknown categories and undefined numbers are no errors.
    pub is_trial: bool,
}

impl Budget {
    /// Limits for a row of a table.
    pub const TABLE: Self =
        Self { values_max: 1 << 23, work_max: 1 << 30, work: 0, is_trial: false };
    /// Limits for a text. BERT-large needs about 2^37.3 multiply-adds for 512 tokens.
    pub const ENCODER: Self = Self { values_max: 1 << 26, work_max: 1 << 38, ..Self::TABLE };
}

/// One run of an operator.
pub struct Call<'a> {
    /// The inputs. Optional ones may be absent.
    pub inputs: Vec<Option<&'a Tensor>>,
    budget: &'a mut Budget,
    held: usize,
}

impl<'a> Call<'a> {
    /// Creates a call while the graph holds `held` values.
    pub fn new(inputs: Vec<Option<&'a Tensor>>, budget: &'a mut Budget, held: usize) -> Self {
        Self { inputs, budget, held }
    }

    pub const fn is_trial(&self) -> bool {
        self.budget.is_trial
    }

    pub fn input(&self, index: usize) -> Result<&'a Tensor> {
        let input = self.inputs.get(index).copied().flatten();
        input.ok_or_else(|| format!("its input {} is missing", index + 1))
    }

    /// Returns a copy of an input's numbers. The reservation also covers a result of the same size.
    pub fn numbers(&mut self, index: usize) -> Result<Vec<f64>> {
        let input = self.input(index)?;
        self.reserve(input.size())?;
        input.data().to_numbers()
    }

    /// Returns a result with the shape of the first input.
    pub fn shaped_like_input(&self, data: Data) -> Result<Vec<Tensor>> {
        Ok(vec![Tensor::new(self.input(0)?.shape().to_vec(), data)?])
    }

    /// Asks for the memory of so many values.
    pub fn reserve(&mut self, values: usize) -> Result<()> {
        self.held = self.held.saturating_add(values);
        let (held, most) = (self.held, self.budget.values_max);
        ensure!(held <= most, "it asks for the memory of {held} values, and a row may use {most}");
        self.budget.work += values as u64 * WORK_PER_VALUE;
        self.spend(0)
    }

    /// Asks for the bytes of new strings. Tensors share strings, so these count until the row ends.
    pub fn reserve_strings(&mut self, bytes: usize) -> Result<()> {
        self.reserve(bytes)?;
        self.held -= bytes;
        self.budget.values_max -= bytes;
        Ok(())
    }

    /// Asks for the time of so many multiply-adds.
    pub fn spend(&mut self, work: usize) -> Result<()> {
        self.budget.work = self.budget.work.saturating_add(work as u64);
        let most = self.budget.work_max;
        ensure!(self.budget.work <= most, "the graph needs more than {most} operations for a row");
        Ok(())
    }
}
