// A steady load from the etcd3 client, with its default retries. restarts_test.go describes its input and output.
'use strict';

const { setTimeout: pause } = require('node:timers/promises');
const { Etcd3 } = require('etcd3');

const timeout = 5000;
const prefix = `${process.env.PREFIX}/`;
const client = new Etcd3({ hosts: process.env.ENDPOINTS.split(',') });

const failures = [];
const written = [];
const received = new Set();
const missed = () => written.filter(key => !received.has(key)).length;

async function put(key) {
  try {
    await client.put(key).value('value').options({ deadline: Date.now() + timeout });
    written.push(key);
  } catch (err) {
    failures.push(String(err));
  }
}

async function main() {
  const watcher = await client.watch().prefix(prefix).create();
  watcher.on('put', kv => received.add(kv.key.toString()));
  watcher.on('error', err => failures.push(`watch: ${err}`));

  const leases = Array.from({ length: 12 }, () => client.lease(10));
  await Promise.all(leases.map(lease => lease.grant()));

  process.stdin.resume();
  console.log('ready');

  const requests = [];
  while (!process.stdin.readableEnded) {
    requests.push(put(prefix + requests.length));
    await pause(100);
  }
  await Promise.all(requests);

  const deadline = Date.now() + 2 * timeout;
  while (missed() > 0 && Date.now() < deadline) {
    await pause(50);
  }

  const lostLeases = leases.filter(lease => lease.revoked()).length;
  console.log(JSON.stringify({ requests: requests.length, failures, missedEvents: missed(), lostLeases }));
  process.exit(0);
}

main();
