//! Runs the applications of the [sync gateway](weft_core::outputs::gateway). Each has its own reader, memory and limits.
//!
//! | Module | Contents |
//! |---|---|
//! | [`shared_call`] | Lets concurrent requests share one barrier or fence. |
//! | [`admission`] | The limits on subscriptions, and the fair queue for snapshots. |
//! | [`reads`] | Keeps an application's window current, opens shapes and takes snapshots. |
//! | [`subscriber`] | Waits for the changes of many shapes at once. |
//! | [`poll`] | Handles one request of Electric's protocol. |
//! | [`writer`] | Commits clients' writes. |

pub mod admission;
pub mod poll;
pub mod reads;
pub mod shared_call;
pub mod subscriber;
pub mod writer;
