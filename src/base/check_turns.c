/* Enables CHECK_TURN (check.h). A program disables it by linking its own definition. */
#include "base/check.h"

const bool check_turns = true;
