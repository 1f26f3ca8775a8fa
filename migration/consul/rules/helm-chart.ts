/** `migrate init` and `migrate finish` both say it. */
export const grpcUsersText =
  "these parts of HashiCorp's Helm chart connect by gRPC, which only Consul serves: the catalog sync, the ACL job of each " +
  '"helm upgrade", and with ACLs the login of each new client pod. They fail after "migrate finish". If you use them, replace them first ' +
  '(docs/containers.md)';
