import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, expect, jest, test } from '@jest/globals';
import { CertificateExpiry } from '../../../compat/agent/certificate-expiry.ts';
import type { GaugeValue } from '../../../compat/agent/metrics.ts';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { describeNeeding } from '../../support/tools.ts';

describeNeeding(['openssl'], 'the expiry of certificates', () => {
  const authority = new TestAuthority();
  afterAll(() => {
    jest.useRealTimers();
    authority.remove();
  });

  test('a certificate of two days is warned of in its last 19 hours, once an hour, until a reload replaces it', () => {
    const hourMs = 3_600_000;
    const { certFile } = authority.issue('server');
    const configWith = (httpsTls: object, migration: object): AgentConfig =>
      ({
        httpsListeners: [{}],
        httpsTls,
        checks: {},
        migration: { sources: ['consul'], ...migration },
      }) as never;
    jest.useFakeTimers({
      now: Date.parse(new X509Certificate(readFileSync(certFile)).validTo) - 20 * hourMs,
    });
    const gauges = new Map<string, () => readonly GaugeValue[]>();
    const values = (): readonly number[][] =>
      [...gauges.values()].map((read) => read().map(({ value }) => value));
    const warn = jest.fn();
    const expiry = new CertificateExpiry(
      configWith({ certFile }, {}),
      { gauges: (name, read) => void gauges.set(name, read) },
      { warn } as never,
      Date.now,
    );
    expect([values(), expiry.warnings()]).toEqual([[[20 * 3600], [0]], []]);

    jest.advanceTimersByTime(2 * hourMs);
    expect([values(), expiry.warnings()]).toEqual([
      [[18 * 3600], [1]],
      [expect.stringContaining(`${certFile} expires at`)],
    ]);
    expect(warn).toHaveBeenCalledTimes(2);

    jest.advanceTimersByTime(19 * hourMs);
    expiry.read(configWith({}, { caFile: authority.caFile }));
    expect([values(), expiry.warnings()]).toEqual([
      [[], [1]],
      [expect.stringContaining(`${authority.caFile} expired at`)],
    ]);

    expiry.read(configWith({ caPath: authority.directory }, {}));
    expect(expiry.warnings()).toEqual([expect.stringContaining(`${authority.directory} expired at`)]);
  });
});
