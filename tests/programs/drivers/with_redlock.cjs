// Redlock with one server: the nodes are one store, not the independent ones that it can vote on.

const { Redis } = require('ioredis')
const Redlock = require('redlock')
const { main, perform, redis, retryMs } = require('./driver.cjs')

const redlock = new Redlock([new Redis(redis)], { retryCount: 0 })

main(async (job) => {
    // The longest job lasts `retryMs`, and the lock must outlast it.
    const lock = await redlock.acquire(['lock'], 3 * retryMs).catch(() => null)
    if (!lock) return false
    if (lock.expiration - Date.now() > 2 * retryMs) await perform(job)
    await redlock.release(lock)
})
