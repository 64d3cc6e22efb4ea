# Resque, which forks for each job. It has no delays.

require_relative "driver"
require "resque"

Resque.redis = Driver::URL

class Job
  @queue = :jobs

  def self.perform(job) = Driver.perform(job)
end

# Resque ends a worker at any error reply. As its supervisor would, this starts it again, but only
# after the TIMEOUT of a command whose primary has died.
class Supervised < Resque::Worker
  def unregister_worker(error = nil)
    super
    warn "the worker has ended: #{error.inspect}"
    Supervised.new(:jobs).work(0.1) if error&.message&.start_with?("TIMEOUT")
  end
end

Driver.main(
  ask: ->(job, _delay) { Resque.enqueue(Job, job) },
  work: -> { Supervised.new(:jobs).work(0.1) }
)
