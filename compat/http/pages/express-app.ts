import express, { Router, type Express, type RequestHandler } from 'express';
import type { Dispatcher } from '../dispatcher.ts';
import { ownApiPrefix } from '../router.ts';

/**
 * Serves Grapevine's own API, the UI, and all paths that are no endpoints. Consul's endpoints bypass Express, which would cost
 * them two thirds of their throughput.
 */
export function createExpressApp(dispatcher: Dispatcher, ui: readonly RequestHandler[] = []): Express {
  const router = Router();
  // Not a path with parameters: Express would decode them, and refuse bad escapes in other words than Consul's.
  router.all(new RegExp(`^${ownApiPrefix}`), (req, res, next) => {
    const endpoint = dispatcher.find(req.url);
    if (endpoint === undefined) next();
    else dispatcher.serve({ req, res }, endpoint);
  });
  for (const handler of ui) router.use(handler);
  router.use((req, res) => dispatcher.handle(req, res));
  return express().disable('x-powered-by').disable('etag').use(router);
}
