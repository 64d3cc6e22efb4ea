// Socket.IO on its adapter for pub/sub. `fetchSockets` waits for as many servers as PUBSUB NUMSUB
// counts. Each worker is a server with one guest.

const { createServer } = require('node:http')
const { createAdapter } = require('@socket.io/redis-adapter')
const Redis = require('ioredis')
const { Server } = require('socket.io')
const { io: visit } = require('socket.io-client')
const { main, redis } = require('./driver.cjs')

const connect = () => new Redis(redis).on('error', console.error)
const http = createServer()
const io = new Server(http, { adapter: createAdapter(connect(), connect()) })

const come = () => visit(`ws://127.0.0.1:${http.address().port}`, { transports: ['websocket'] })

main(
    async (expected) => (await io.fetchSockets()).length === expected,
    () => http.listen(0, '127.0.0.1', come),
)
