import { describe, expect, test } from '@jest/globals';
import { fillAddressTemplate } from '../../../compat/config/address-template/fill.ts';
import { host } from './host.ts';

describe('address templates', () => {
  test.each([
    ['plain text is kept', '10.0.0.1 ::1', '10.0.0.1 ::1'],
    ['the private address is that of the interface with the default route', '{{ GetPrivateIP }}', '10.1.2.3'],
    ['all private addresses are joined by spaces', '{{GetPrivateIPs}}', '172.17.0.1 10.1.2.3 fd00::2'],
    ['the public address is never a private one', '{{ GetPublicIP }}', '8.8.4.4'],
    ['an interface is named by a regular expression', '{{ GetInterfaceIP "docker.*" }}', '172.17.0.1'],
    ['a text may stand in backquotes', '{{ GetInterfaceIP `eth0` }}', '10.1.2.3'],
    ['GetInterfaceIP gives no address of loopback', '{{ GetInterfaceIP "lo" }}', ''],
    [
      'GetInterfaceIPs gives all addresses of an interface, also of loopback',
      '{{ GetInterfaceIPs "lo" }}',
      '127.0.0.1 ::1',
    ],
    [
      'addresses can be selected by network',
      '{{ GetAllInterfaces | include "network" "172.16.0.0/12" | attr "address" }}',
      '172.17.0.1',
    ],
    [
      'several selections can follow each other',
      '{{ GetAllInterfaces | exclude "name" "docker" | exclude "flags" "loopback" | include "type" "IPv4" | join "address" "," }}',
      '8.8.4.4,10.1.2.3',
    ],
    [
      'addresses can be selected by RFC',
      '{{ GetAllInterfaces | include "rfc" "4193" | attr "address" }}',
      'fd00::2',
    ],
    [
      'GetDefaultInterfaces gives the interface with the default route',
      '{{ GetDefaultInterfaces | limit 1 | attr "name" }}',
      'eth0',
    ],
    ['a text can contain several templates', '{{ GetPrivateIP }} {{ GetPublicIP }}', '10.1.2.3 8.8.4.4'],
  ])('%s', (_claim, template, address) => {
    expect(fillAddressTemplate(template, host)).toEqual({ ok: true, value: address });
  });

  test.each([
    ['. | include "flags" "up|loopback" | include "type" "IPv4" | limit 1 | attr "address"', '127.0.0.1'],
    ['. | include "flags" "forwardable|up" | len', '7'],
    ['. | include "flags" "link-local unicast" | join "address" " "', 'fe80::1'],
    ['. | include "rfc" "1918|4193" | join "address" " "', '172.17.0.1 10.1.2.3 fd00::2'],
    ['. | include "name" "(?i)^(ETH1|docker)" | join "name" " "', 'docker0 eth1'],
    ['. | include "address" `/16$` | attr "string"', '172.17.0.1/16'],
    ['. | include "size" "24" | sort "-address" | join "address" " "', '10.1.2.3 8.8.4.4'],
    ['. | sort "default, -type, +size" | limit 3 | join "address" " "', 'fd00::2 fe80::1 10.1.2.3'],
    ['. | sort "name" | unique "name" | join "name" " "', 'docker0 eth0 eth1 lo'],
    ['. | offset -1 | attr "netmask"', 'ffff:ffff:ffff:ffff::'],
    ['GetPrivateInterfaces | math "address" "+256" | attr "address"', '10.1.3.3'],
    [
      'GetPrivateInterfaces | math "network" "-2" | join "address" " "',
      '10.1.2.254 fd00::ffff:ffff:ffff:fffe 172.17.255.254',
    ],
    ['GetPrivateInterfaces | math "mask" "16" | attr "string"', '10.1.0.0/16'],
    ['attr "last_usable" (index GetPublicInterfaces 0)', '8.8.4.254'],
    ['or (GetInterfaceIP "none") GetPrivateIP (index . 99) | printf "%s:8301"', '10.1.2.3:8301'],
  ])('{{ %s }} gives %s', (pipeline, address) => {
    expect(fillAddressTemplate(`{{ ${pipeline} }}`, host)).toEqual({ ok: true, value: address });
  });

  test.each([
    [
      '{{ range $i, $a := GetPrivateInterfaces }}{{ if $i }},{{ end }}{{ attr "address" $a }}{{ end }}',
      '10.1.2.3,fd00::2,172.17.0.1',
    ],
    [
      '{{ range . }}{{ if ne .Name "eth1" }}{{ continue }}{{ end }}{{ .Attr "address" }}{{ break }}{{ end }}',
      '8.8.4.4',
    ],
    ['{{ range . | include "name" "none" }}a{{ else }}b{{ end }}', 'b'],
    ['{{ with $list := GetDefaultInterfaces -}}\n {{/* }} */}} {{- attr "address" . }}{{ end }}', '10.1.2.3'],
    [
      '{{ $ip := "" }}{{ if false }}{{ else if GetPublicIP }}{{ $ip = GetPublicIP }}{{ end }}{{ $ip }}',
      '8.8.4.4',
    ],
    [
      '{{ define "first" }}{{ attr "address" . }}{{ end }}{{ template "first" GetPublicInterfaces }}',
      '8.8.4.4',
    ],
  ])('%j gives %s', (template, address) => {
    expect(fillAddressTemplate(template, host)).toEqual({ ok: true, value: address });
  });

  test.each([
    ['{{ GetFoo }}', 'function "GetFoo" not defined'],
    ['{{ GetPrivateIP', '{{ without }}'],
    ['{{ GetAllInterfaces }}', 'a list of interfaces is not an address'],
    ['{{ GetAllInterfaces | include "colour" "red" | attr "address" }}', 'cannot select by "colour"'],
    ['{{ GetAllInterfaces | include "network" "x" | attr "address" }}', '"x" is not a network'],
    ['{{ GetPrivateIP | attr "address" }}', 'a list of interfaces is needed'],
    ['{{ GetInterfaceIP "(" }}', '"(" is not a regular expression'],
    ['{{ if true }}1.2.3.4', '{{if}} without {{end}}'],
    ['{{ if false }}{{ GetFoo }}{{ end }}', 'function "GetFoo" not defined'],
    ['{{ $x }}', 'undefined variable "$x"'],
    ['{{ GetInterfaceIP }}', 'wrong number of args for GetInterfaceIP'],
    ['{{ . | offset 8 | attr "address" }}', 'exceeds the number of addresses'],
    ['{{ . | math "address" "2" | attr "address" }}', 'with a sign'],
    ['{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}', 'more than 1000 calls'],
  ])('%s is refused with a reason', (template, reason) => {
    const filled = fillAddressTemplate(template, host);
    expect(filled).toEqual({ ok: false, error: expect.stringContaining(reason) });
  });
});
