// Translation between libmicrohttpd's connections and our requests and responses.
#pragma once

#include <microhttpd.h>

#include <lifering/control.hpp>

#include "control/server/access.hpp"

namespace lifering::control {

/// Reads the method, path and query of a request. The result has no body, which arrives later.
request read_request(MHD_Connection* handle, const char* method, const char* path,
                     const caller& client);

/// Reads the client's address, and the headers that access control needs. The strings in the result
/// point into the buffer of the connection, and are valid until the request ends.
caller read_caller(MHD_Connection* handle, const char* method);

/// Sends the status and headers of `resp` with `content` as the body, and releases `content`.
MHD_Result send_response(MHD_Connection* handle, const response& resp, MHD_Response* content);

/// Sends a response whose body is complete. With MHD_RESPMEM_PERSISTENT the body is not copied, and
/// must live until the request has ended.
MHD_Result send_response(MHD_Connection* handle, const response& resp,
                         MHD_ResponseMemoryMode mode = MHD_RESPMEM_MUST_COPY);

}  // namespace lifering::control
