plugin "terraform" {
  enabled = true
  preset  = "all"
}

# The minimal example has no variables or outputs.
rule "terraform_standard_module_structure" {
  enabled = false
}
