// Prints how many jobs a second GroupMQ or BullMQ drains: node drain.cjs NAME FOLDER SOCKET JOBS GROUPS
// FOLDER has groupmq, ioredis and bullmq in its node_modules.
const { createRequire } = require("node:module");
const [name, folder, path, ...numbers] = process.argv.slice(2);
const [jobs, groups] = numbers.map(Number);
const load = createRequire(`${folder}/`);

const CONCURRENCY = 64; // with which both are fastest
const BATCH_SIZE = 50;
const data = { x: "x".repeat(16) };
let done = 0;
let began;

async function handle() {
  done += 1;
  if (done === jobs) {
    const seconds = Number(process.hrtime.bigint() - began) / 1e9;
    console.log(JSON.stringify({ per_s: jobs / seconds }));
    process.exit(0);
  }
}

function openGroupmq() {
  const { Queue, Worker } = load("groupmq");
  const { Redis } = load("ioredis");
  const queue = new Queue({ redis: new Redis(path, { maxRetriesPerRequest: null }), namespace: "bench" });
  return {
    add: (first, count) =>
      Promise.all(Array.from({ length: count }, (_, n) => queue.add({ groupId: `g${(first + n) % groups}`, data }))),
    worker: () => new Worker({ queue, concurrency: CONCURRENCY, handler: handle }),
  };
}

function openBullmq() {
  const { Queue, Worker } = load("bullmq");
  const connection = { path, maxRetriesPerRequest: null };
  const queue = new Queue("bench", { connection, defaultJobOptions: { removeOnComplete: true } });
  return {
    add: (_, count) => queue.addBulk(Array.from({ length: count }, () => ({ name: "work", data }))),
    worker: () => new Worker("bench", handle, { connection, concurrency: CONCURRENCY, autorun: false }),
  };
}

async function main() {
  const queue = name === "groupmq" ? openGroupmq() : openBullmq();
  for (let first = 0; first < jobs; first += BATCH_SIZE) {
    await queue.add(first, Math.min(BATCH_SIZE, jobs - first));
  }
  const worker = queue.worker();
  began = process.hrtime.bigint();
  worker.run();
}

main();
