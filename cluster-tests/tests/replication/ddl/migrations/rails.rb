# Runs migrations of Rails up to the version that is given, at the server on PORT.
require "active_record"

ActiveRecord::Base.establish_connection(
  adapter: "mysql2", database: "shop", username: "root", host: "127.0.0.1", port: ENV.fetch("PORT")
)
ActiveRecord::MigrationContext.new("#{__dir__}/rails", ActiveRecord::SchemaMigration).migrate(Integer(ARGV[0]))
