//! Boosted trees and scorecards: training, scoring, SHAP values, files of other libraries.
