//! The program's allocator, and how it saves memory in a small container.

use mimalloc::{MiMalloc, option_set, sys};

/// A request makes about ten allocations, nearly all of them small and short-lived.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Huge pages are allowed from this budget on, where the memory outside the budget can absorb their
/// waste. Each thread and each size of allocation fills pages of 2 MB only in part: 60 MB in all
/// during a restore.
const HUGE_PAGES_BUDGET_MIN: u64 = 512 * 1024 * 1024;

/// From this budget on, freed pages are kept for a second. That makes writes 7 % faster, but the
/// buffers of jobs of 10 MB add up to 100 MB in that time.
const KEPT_PAGES_BUDGET_MIN: u64 = 200 * 1024 * 1024;

/// Makes the allocator slower and smaller if the memory budget is small.
pub(super) fn fit_to_budget(memory_budget: u64) {
    // The option is a factor for the delay of a second.
    let keeps_pages = memory_budget >= KEPT_PAGES_BUDGET_MIN;
    option_set(sys::mi_option_arena_purge_mult, keeps_pages.into());
    if memory_budget < HUGE_PAGES_BUDGET_MIN {
        // If the system refuses this, the node only takes more memory.
        #[cfg(target_os = "linux")]
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}
