# Resque, which forks for each job. It has no delays.

require_relative "driver"
require "resque"

Resque.redis = Driver::URL

class Job
  @queue = :jobs

  def self.perform(job) = Driver.perform(job)
end

Driver.main(
  ask: ->(job, _delay) { Resque.enqueue(Job, job) },
  work: -> { Resque::Worker.new(:jobs).work(0.1) }
)
