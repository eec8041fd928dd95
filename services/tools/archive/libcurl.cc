#include "services/tools/archive/libcurl.h"

#include <dlfcn.h>

#include <cstdlib>
#include <iostream>

namespace synod::archive {

void* FindInLibcurl(const char* name) {
  static void* const library = dlopen(SYNOD_LIBCURL_NAME, RTLD_NOW);
  if (void* const function = library == nullptr ? nullptr : dlsym(library, name)) return function;
  const char* const reason = dlerror();  // Null if another thread has called dlopen().
  std::cerr << "Error: cannot load " << (reason != nullptr ? reason : SYNOD_LIBCURL_NAME)
            << "; HTTP and S3 requests need libcurl 7.88 or later\n";
  std::_Exit(127);
}

}  // namespace synod::archive
