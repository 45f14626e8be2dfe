/* The version of this build, in one place. */
#ifndef BASE_VERSION_H
#define BASE_VERSION_H

#define CAIRN_VERSION "0.8.0"

#endif
