//! The rollout controller: evidence, guardrails and steps.
