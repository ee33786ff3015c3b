class CreateTables < ActiveRecord::Migration[6.1]
  def change
    create_table :customers do |t|
      t.integer :v
      t.string :fax
    end
    create_table :invoices do |t|
      t.integer :v
      t.references :customer, foreign_key: true
    end
  end
end
