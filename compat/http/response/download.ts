import type { Download, Reply } from '../../wire/http.ts';
import { pushHeaders, type FlatHeaders } from './reply-writer.ts';
import { sendChunks } from './send-chunks.ts';
import type { HttpResponse } from '../exchange.ts';

/**
 * Sends a long response at the speed of its reader. If it could not be opened, resolves with the reply to send
 * instead; rejects if opening threw. If it fails later, closes the connection.
 */
export async function sendDownload(
  res: HttpResponse,
  result: Download,
  baseHeaders: FlatHeaders,
): Promise<Reply | undefined> {
  const opened = await result.open;
  if ('kind' in opened) return opened;
  const headers = baseHeaders.slice();
  pushHeaders(headers, result.headers);
  headers.push('Content-Type', result.contentType);
  res.writeHead(200, headers);
  await sendChunks(res, opened);
  return undefined;
}
