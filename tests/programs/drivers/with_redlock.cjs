// Redlock with one server: the nodes are one store, not the independent ones that it can vote on.

const { Redis } = require('ioredis')
const Redlock = require('redlock')
const { main, perform, redis } = require('./driver.cjs')

// The longest job lasts about a third of it, and the lock must outlast the job.
const LOCK_MS = 12_000

const redlock = new Redlock([new Redis(redis)], { retryCount: 0 })

main(async (job) => {
    const lock = await redlock.acquire(['lock'], LOCK_MS).catch(() => null)
    if (!lock) return false
    if (lock.expiration - Date.now() > (2 * LOCK_MS) / 3) await perform(job)
    await redlock.release(lock)
})
