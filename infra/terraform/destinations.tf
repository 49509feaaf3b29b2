# Generated: edit infra/destinations.yaml, then run make docs.

locals {
  # Each option has its type here, or is null.
  destinations = {
    for name, it in var.destinations : name => {
      target            = try(tostring(it.target), null)
      max_bytes         = try(tonumber(it.max_bytes), null)
      fair              = try(tobool(it.fair), null)
      envelope          = try(tostring(it.envelope), null)
      source            = try(tostring(it.source), null)
      detail_type       = try(tostring(it.detail_type), null)
      claim_check       = try(tostring(it.claim_check), null)
      claim_check_above = try(tonumber(it.claim_check_above), null)
      batch_groups      = try(tobool(it.batch_groups), null)
      max_age           = try(tostring(it.max_age), null)
      on_dead           = try(tostring(it.on_dead), null)
      detail            = try(tostring(it.detail), null)
      type_attribute    = try(tostring(it.type_attribute), null)
      subject_from      = try(tostring(it.subject_from), null)
      ordered_groups    = try(tobool(it.ordered_groups), null)
      binary_headers    = try([for item in tolist(it.binary_headers) : tostring(item)], null)
    }
  }
}
