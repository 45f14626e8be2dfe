/* The default of panic_prepare; see panic.h. */
#include "base/panic.h"

__attribute__((weak)) void panic_prepare(void)
{
}
