//! The error of this crate.

/// Sizes or values that do not fit together. The text names the broken condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KernelError(&'static str);

impl std::fmt::Display for KernelError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.0)
    }
}

impl std::error::Error for KernelError {}

/// Returns an error with the text unless the condition holds.
pub fn require(holds: bool, text: &'static str) -> Result<(), KernelError> {
    if holds { Ok(()) } else { Err(KernelError(text)) }
}
