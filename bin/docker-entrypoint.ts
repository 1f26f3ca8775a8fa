#!/usr/bin/env node
import { enter } from '../cli/container/entry-point.ts';

enter(process.argv.slice(2));
