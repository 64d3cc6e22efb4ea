// Bull, which numbers its jobs with a counter and pops plainly what its scripts push.

const Queue = require('bull')
const { main, perform, redis, retryMs } = require('./driver.cjs')

const settings = { lockDuration: retryMs, stalledInterval: retryMs / 2 }
const queue = new Queue('jobs', { redis, settings }).on('error', console.error)

main(
    (job, delay) => queue.add({ job }, { delay: delay * 1000 }),
    () => queue.process(({ data }) => perform(data.job)),
)
