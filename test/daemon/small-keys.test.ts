import { afterAll, expect, test } from '@jest/globals';
import { migrationSettings, sourceOnReload } from '../../daemon/gateway/open-migration.ts';
import { missingFile } from '../../daemon/gateway/start-problem.ts';
import { loadJson } from '../compat/config/loading.ts';
import { TestAuthority } from '../support/certificates.ts';
import { describeNeeding } from '../support/tools.ts';

describeNeeding(['openssl'], 'a small RSA key', () => {
  const authority = new TestAuthority();
  afterAll(() => authority.remove());

  test("of 1,024 bits for Consul's API does not fail a reload", async () => {
    const { certFile, keyFile } = authority.issueRsa('old', 1024);
    const migration = { source: ['https://127.0.0.1:1'], cert_file: certFile, key_file: keyFile };
    const config = await loadJson({ migration });
    expect(await sourceOnReload(config, migrationSettings(config).source)).toMatchObject({ ok: true });
  });

  test('below 1,024 bits is named by the check that `validate`, a swap and `migrate init` make', async () => {
    const { certFile, keyFile } = authority.issueRsa('older', 768);
    const config = await loadJson({ ports: { https: 8501 }, cert_file: certFile, key_file: keyFile });
    expect(await missingFile(config)).toContain(`RSA key of at least 1,024 bits: ${certFile}`);
  });
});
