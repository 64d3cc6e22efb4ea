// BullMQ counts the workers of a queue by their names in CLIENT LIST.

const { Queue, Worker } = require('bullmq')
const { main, redis: connection } = require('./driver.cjs')

const queue = new Queue('jobs', { connection }).on('error', console.error)

main(
    async (expected) => (await queue.getWorkersCount()) === expected,
    () => new Worker('jobs', async () => {}, { connection }).on('error', console.error),
)
