//! The fate of a decision, and the time that its label takes to arrive.
//!
//! A flow only advises. Reviewers, the customer and the application then let a payment through or
//! stop it, and a chargeback may follow months later. Every report and training set asks
//! [`fate::Facts::fate`], so that they all count a payment alike.

pub mod accuracy;
pub mod delays;
pub mod enforcement;
pub mod estimate;
pub mod fate;
pub mod origin;

#[cfg(test)]
mod tests;
