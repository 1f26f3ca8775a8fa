import { del, get, put, request, scenario, type Area } from '../scenario.ts';

const badEscape = {
  id: 'bad-escapes',
  at: ['body', 'header Content-Length'],
  gateway: { status: 400, body: 'Invalid URL path' },
} as const;

/** Which of them depends on the version of Go that Consul was built with. */
const moved = [301, 307];

/** Consul takes the segments as a part of the key. */
const escaped = {
  differs: { id: 'escaped-segments', at: ['status', 'header', 'body'], gateway: { status: 301 } },
} as const;

export const kvPaths: Area = {
  name: 'KV paths',
  scenarios: [
    scenario(
      'a path with empty or dot segments is redirected to its clean form, for every method',
      put('/v1/kv//a', 'x', { expect: { status: moved, headers: { Location: '/v1/kv/a' } } }),
      put('/v1/kv/p//a', 'x', { expect: { status: moved } }),
      put('/v1/kv/p/../q', 'x', { expect: { status: moved, headers: { Location: '/v1/kv/q' } } }),
      put('/v1/kv/p/./q', 'x', { expect: { status: moved } }),
      put('/v1/kv/p/..', 'x', { expect: { status: moved, headers: { Location: /^\/v1\/kv\/$/ } } }),
      ...['..', '.', 'a/.', 'a/./', 'a/../', 'a/../.', 'a/b/..'].map((path) =>
        get(`/v1/kv/${path}`, { expect: { status: moved } }),
      ),
      get('/v1/kv/a/..?x=1', { expect: { headers: { Location: /^\/v1\/kv\/\?x=1$/ } } }),
      get('/v1/..', { expect: { status: moved } }),
      get('//', { expect: { status: moved } }),
      get('/v1/k%76?q=1', { expect: { headers: { Location: /^\/v1\/kv\/\?q=1$/ } } }),
      get("/v1/kv//a'b!(c)*~;,:@&=+$", { expect: { body: '%27b%21%28c%29%2A' } }),
      get('/v1/kv//%5B%5D%7B%7D%7C%5C%5E%60%22%3C%3E%23%3F%25', { expect: { status: moved } }),
      get(`/v1/kv//a?x='"<>&y`, { expect: { body: '?x=&#39;&#34;&lt;&gt;&amp;y">' } }),
      request('OPTIONS', '/v1/kv//a', undefined, { expect: { status: moved } }),
      get('/v1/kv//a', { expect: { status: moved } }),
      get('/v1/kv//a?raw&x=%20y', { expect: { status: moved } }),
      get('/v1/kv//a%20b%3Fc%23d', { expect: { status: moved } }),
      get('/v1/kv//%C3%A9', { expect: { status: moved } }),
      del('/v1/kv/p//a', { expect: { status: moved } }),
      get('//v1/kv/a', { expect: { status: moved } }),
      get('/v1//kv/a', { expect: { status: moved } }),
      get('/v1/../v1/kv/a', { expect: { status: moved } }),
      get('/v1/kv', { expect: { status: moved, headers: { Location: '/v1/kv/' } } }),
      get('/v1/kv?keys', { expect: { status: moved } }),
      put('/v1/kv', 'x', { expect: { status: moved } }),
    ),
    scenario(
      'empty and dot segments are redirected even if they are escaped',
      ...['%2F..', 'a%2F..', 'a%2F.', 'a/%2e', 'p/%2F%2Fa', '%2Flead', 'p%2F..%2Fq?keys', 'p/%2e%2e/q'].map(
        (path) => get(`/v1/kv/${path}`, escaped),
      ),
    ),
    scenario(
      'an escaped slash counts as a slash',
      put('/v1/kv/esc%2Fa%2Fb', 'x', { expect: { status: 200 } }),
      get('/v1/kv/esc/a/b', { expect: { body: '"Key":"esc/a/b"' } }),
      get('/v1/kv/esc%2fa%2fb', { expect: { body: '"Key":"esc/a/b"' } }),
    ),
    scenario(
      'an escape is decoded once',
      put('/v1/kv/once/%252F', 'x', { expect: { status: 200 } }),
      get('/v1/kv/once/?keys', { expect: { body: '["once/%2F"]' } }),
      get('/v1/kv/once/%252F', { expect: { body: '"Key":"once/%2F"' } }),
      put('/v1/kv/once/%25', 'x'),
      get('/v1/kv/once/%25'),
    ),
    scenario(
      'keys may contain spaces, punctuation and any script',
      put('/v1/kv/odd/a%20b', 'x'),
      put('/v1/kv/odd/%20lead', 'x'),
      put('/v1/kv/odd/trail%20', 'x'),
      put('/v1/kv/odd/a+b', 'x'),
      put('/v1/kv/odd/a%3Fb%23c', 'x'),
      put("/v1/kv/odd/!$&'()*+,;=:@", 'x'),
      put('/v1/kv/odd/%22%5C%3C%3E%7B%7D%7C%5E%60', 'x'),
      put('/v1/kv/odd/%C3%BC%E4%B8%AD%F0%9F%8D%87', 'x'),
      put('/v1/kv/odd/e%CC%81', 'x'),
      put('/v1/kv/odd/.hidden', 'x'),
      put('/v1/kv/odd/...', 'x'),
      put('/v1/kv/odd/a..b', 'x'),
      get('/v1/kv/odd/?keys', { expect: { body: '\\u003c' } }),
      get('/v1/kv/odd/?recurse'),
      get('/v1/kv/odd/a+b', { expect: { status: 200 } }),
      get('/v1/kv/odd/%22%5C%3C%3E%7B%7D%7C%5E%60'),
      get('/v1/kv/odd/%F0%9F%8D%87', { expect: { status: 404 } }),
      del('/v1/kv/odd/%20lead'),
      get('/v1/kv/odd/%20lead', { expect: { status: 404 } }),
    ),
    scenario(
      'keys may end in a slash',
      put('/v1/kv/folder/', 'x'),
      get('/v1/kv/folder/', { expect: { body: '"Key":"folder/"' } }),
      get('/v1/kv/folder', { expect: { status: 404 } }),
      put('/v1/kv/folder', 'y'),
      get('/v1/kv/folder?recurse'),
      del('/v1/kv/folder/'),
      get('/v1/kv/folder', { expect: { status: 200 } }),
    ),
    scenario(
      'unprintable characters are refused',
      put('/v1/kv/np/a%09b', 'x', { expect: { status: 400, body: '' } }),
      put('/v1/kv/np/%00', 'x', { expect: { status: 400, body: '' } }),
      put('/v1/kv/np/%7F', 'x', { expect: { status: 400, body: '' } }),
      put('/v1/kv/np/a%C2%A0b', 'x', { expect: { status: 400, body: '' } }),
      put('/v1/kv/np/%E2%80%8B', 'x', { expect: { status: 400, body: '' } }),
      put('/v1/kv/np/%0A', 'x', { expect: { status: 400, body: '' } }),
      get('/v1/kv/np/%09', { expect: { status: 400 } }),
      get('/v1/kv/np/%EF%BB%BF', { expect: { status: 400 } }),
      get('/v1/kv/np/%EE%80%80'),
      get('/v1/kv/np/%E3%80%80'),
      get('/v1/kv/np/%C2%AD'),
      get('/v1/kv/np/%FF', {
        expect: { status: 404 },
        differs: { id: 'keys-are-utf8', at: ['status', 'header', 'body'], gateway: { status: 400 } },
      }),
      get('/v1/catalog/service/a%09b', { expect: { status: 400 } }),
    ),
    scenario(
      'an invalid escape is refused',
      get('/v1/kv/bad/%zz', { expect: { status: 400, body: '400 Bad Request' }, differs: badEscape }),
      get('/v1/kv/bad/%', { expect: { status: 400, body: '400 Bad Request' }, differs: badEscape }),
      get('/v1/kv/bad/%2', { expect: { status: 400, body: '400 Bad Request' }, differs: badEscape }),
      get('/v1/kv/bad/a?raw=%zz', { expect: { status: 500, body: '' } }),
      get('/v1/kv/bad/a?%zz'),
      put('/v1/kv/bad/a?flags=%', 'x', { expect: { status: 500, body: '' } }),
      get('/v1/agent/services?x=%zz', { expect: { status: 500, body: '' } }),
    ),
    scenario(
      'a key may be long',
      put(`/v1/kv/long/${'k'.repeat(2000)}`, 'x'),
      get('/v1/kv/long/?keys'),
      get(`/v1/kv/long/${'k'.repeat(2000)}`, { expect: { status: 200 } }),
    ),
  ],
};
