/* The defaults of the hooks; see panic.h. */
#include "base/panic.h"

__attribute__((weak)) void panic_prepare(void)
{
}

__attribute__((weak)) void panic_out_of_memory(void)
{
}
