/* Whether CHECK_TURN (check.h) checks every turn. A program may link its own definition. */
#include "base/check.h"

#ifdef CAIRN_RELEASE
const bool check_turns = false;
#else
const bool check_turns = true;
#endif
