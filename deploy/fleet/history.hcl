# Optional, for every server. It then keeps overwritten and deleted values on its disk, with their authors: see docs/incidents.md.

grapevine {
  history {
    enabled   = true
    max_age   = "168h"
    max_bytes = "256MiB"
    # Never recorded. Add the prefixes of other secrets, and Vault's `path` if that is another one.
    exclude = ["vault/"]
  }
}
