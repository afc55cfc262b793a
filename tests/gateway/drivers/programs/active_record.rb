# The application for Active Record. Each command takes a connection from the pool, as a request of Rails does.
require "active_record"

ATTEMPTS = 5

class Entry < ActiveRecord::Base
end

class Application
  def open(_key)
    ActiveRecord::Base.connection_pool.disconnect!
    Entry.connection
    # The model reads its columns once. Those queries must not be counted as messages of the first scenario.
    Entry.new(id: 0)
    []
  end

  def autocommit(key)
    Entry.connection.exec_insert("INSERT INTO entries (key, item) VALUES (#{key}, 1)", nil, [], false)
    [1]
  end

  def plain(key)
    Entry.transaction do
      Entry.create!(key: key, item: 1)
      Entry.create!(key: key, item: 2)
    end
    [1, 2]
  end

  def nested(key)
    Entry.transaction do
      Entry.create!(key: key, item: 1)
      Entry.transaction(requires_new: true) { Entry.create!(key: key, item: 2) }
      Entry.create!(key: key, item: 3)
    end
    [1, 2, 3]
  end

  def retry(key, attempt = 1)
    nested(key)
  rescue ActiveRecord::SerializationFailure
    raise if attempt == ATTEMPTS
    self.retry(key, attempt + 1)
  end

  def duplicate(key) = catching(key, ActiveRecord::RecordNotUnique, id: 0)

  def catch_all(key) = catching(key, StandardError, key: key, item: 2)

  def catch_all_duplicate(key) = catching(key, StandardError, id: 0)

  private

  def catching(key, caught, inner_row)
    Entry.transaction do
      Entry.create!(key: key, item: 1)
      begin
        Entry.transaction(requires_new: true) { Entry.create!(inner_row) }
        [1, 2]
      rescue caught
        [1]
      end
    end
  end
end

def state_of(error)
  error = error.cause until error.nil? || error.is_a?(PG::Error)
  error&.result&.error_field(PG::PG_DIAG_SQLSTATE) || "-"
end

ActiveRecord::Base.establish_connection(adapter: "postgresql", database: ENV.fetch("PGDATABASE"))
$stdout.sync = true
$stdin.each_line do |line|
  command, key = line.split
  report = begin
    "returned #{Application.new.public_send(command, Integer(key)).join(" ")}"
  rescue ActiveRecord::ActiveRecordError, PG::Error => error
    "raised #{state_of(error)} #{error.class}: #{error.message.lines.first.chomp}"
  end
  ActiveRecord::Base.clear_active_connections!
  puts report
end
