/* The status page for browsers: three embedded files (page/), and the cluster's state as JSON
 * (/v1/status), which the page displays. */
#ifndef DOOR_PAGE_H
#define DOOR_PAGE_H

#include "door/http_exchange.h"

extern const struct exchange_handler page_html, page_css, page_js, page_cluster;

#endif
