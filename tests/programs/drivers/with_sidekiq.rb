# Sidekiq's own server, with its checks at the start, its heartbeat and its scheduler.

require_relative "driver"
ENV["REDIS_URL"] = Driver::URL
require "sidekiq/cli" if ARGV.first == "work"
require "sidekiq"

class Job
  include Sidekiq::Job

  def perform(job, padding)
    raise "the job is not whole" unless padding == Driver::PADDING

    Driver.perform(job)
  end
end

def work
  Sidekiq.configure_server { |config| config[:poll_interval_average] = 0.5 }
  server = Sidekiq::CLI.instance
  server.parse(["--concurrency", "1", "--require", File.join(__dir__, "driver.rb")])
  server.run
end

Driver.main(ask: ->(job, delay) { Job.perform_in(delay, job, Driver::PADDING) }, work: method(:work))
