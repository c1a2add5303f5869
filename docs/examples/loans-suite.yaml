purpose: Tests of the model that predicts the default of a loan.
data: loans-new
label: result
quality: { rows_min: 200, auc_min: 0.7, ece_max: 0.15 }
golden:
  - given: { purpose: car, amount: 1000, monthly_income: 6000, months_employed: 90, earlier_defaults: 0 }
    label: repaid
slices:
  - { name: large, column: amount, from: 10000, quality: { auc_min: 0.65 } }
direction:
  - { column: amount, add: 5000, risk: not_lower }
p99_ms_max: 50
bytes_max: 1000000
