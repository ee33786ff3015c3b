class ChangeTables < ActiveRecord::Migration[6.1]
  def change
    add_column :customers, :email, :string
    add_index :customers, :email, unique: true
    add_column :invoices, :paid, :boolean, null: false, default: false
    add_timestamps :invoices, default: -> { "CURRENT_TIMESTAMP(6)" }, precision: 6
    execute "UPDATE invoices SET paid = TRUE WHERE v > 0"
    remove_column :customers, :fax
    create_join_table(:customers, :invoices) { |t| t.primary_key :id }
    rename_column :customers, :email, :mail
  end
end
