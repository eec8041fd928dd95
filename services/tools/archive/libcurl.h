// The functions of libcurl, which is loaded on first use. It brings in about 30 other libraries,
// and loading them would add half to the time of every command, although few commands use HTTP.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_LIBCURL_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_LIBCURL_H_

#include <curl/curl.h>

namespace synod::archive {

// Returns the address of a function. If the library or the function is missing, prints the reason
// and exits with status 127, as the dynamic loader would.
void* FindInLibcurl(const char* name);

}  // namespace synod::archive

// Stands for the function `name`, as in SYNOD_CURL(curl_easy_reset)(handle).
#define SYNOD_CURL(name) reinterpret_cast<decltype(&::name)>(::synod::archive::FindInLibcurl(#name))

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_LIBCURL_H_
