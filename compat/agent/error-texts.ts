// Texts that clients match. They are those of Consul 1.21; 1.8 responded with 500 or 200 in these cases.

export function unknownService(id: string): string {
  return `Unknown service ID ${JSON.stringify(id)}. Ensure that the service ID is passed, not the service name.`;
}

export function unknownCheck(id: string): string {
  return `Unknown check ID ${JSON.stringify(id)}. Ensure that the check ID is passed, not the check name.`;
}

export function missingService(id: string): string {
  return `ServiceID ${JSON.stringify(id)} does not exist`;
}

/** Not a text of Consul, where such a registration and the server's own overwrite each other. */
export function reservedId(what: 'service' | 'check', id: string): string {
  return `The ${what} ID ${JSON.stringify(id)} is kept for this gateway itself`;
}
