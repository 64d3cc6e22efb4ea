// rate-limiter-flexible, with a window that no run outlasts.

const { Redis } = require('ioredis')
const { RateLimiterRedis, RateLimiterRes } = require('rate-limiter-flexible')
const { main, redis } = require('./driver.cjs')

// The tag gives the keys one primary, which is the node that faults hit.
const settings = { storeClient: new Redis(redis), keyPrefix: '{limits}', duration: 3600 }

main((user, points) =>
    new RateLimiterRedis({ ...settings, points }).consume(user).catch((reason) => {
        if (reason instanceof RateLimiterRes) return false
        throw reason
    }),
)
