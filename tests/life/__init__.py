"""Takes ledgers of real processes through drawn sequences of operators' steps.

`plan` draws a life, and `life` runs it. `steps` has what the operator does, with `advice`, `backups` and
`reopening`. `clients` and `followers` use the ledger, and `promises` judges their answers. `machines` has the nodes,
and `program` runs commands.
"""
