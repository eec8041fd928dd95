// An ObjectStore that keeps each object in a file. Several processes may share the directory.
// Objects are written in its subdirectory .partial and then renamed.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_DIRECTORY_STORE_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_DIRECTORY_STORE_H_

#include <memory>
#include <string>

#include "services/tools/archive/object_store.h"

namespace synod::archive {

std::unique_ptr<ObjectStore> NewDirectoryStore(const std::string& path);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_DIRECTORY_STORE_H_
