/**
 * What becomes of each kind of record in Consul's snapshot, by Consul's names for them. A test compares this with all types of records.
 * `mesh`: `readMesh` names it. `named`: `uncopiedState` does.
 */
export const consulTables: Readonly<Record<'copied' | 'mesh' | 'named' | 'internal' | 'noTable', string>> = {
  copied:
    'Register KVS Session PreparedQuery ACL ACLBootstrap ACLToken ACLPolicy ACLRole ACLBindingRule ACLAuthMethod',
  // Virtual IPs and the names of kinds are derived from sidecars, and resources from exported services.
  mesh: 'Intention ConfigEntry Peering PeeringTrustBundle PeeringSecret FederationState ServiceVirtualIP FreeVirtualIP KindServiceName Resource',
  named: 'CoordinateBatchUpdate Autopilot ConnectCA ConnectCAProviderState ConnectCAConfig',
  // No client reads these. Only Consul Enterprise has areas.
  internal: 'Tombstone Index ChunkingState SystemMetadata Area',
  // These are commands of Raft's log only.
  noTable:
    'Deregister Txn ACLTokenDelete ACLPolicyDelete ConnectCALeaf ACLRoleDelete ACLBindingRuleDelete ACLAuthMethodDelete PeeringDelete Unknown(37) PeeringTrustBundleDelete RaftLogVerifierCheckpoint UpdateManualVirtualIPRequestType',
};
