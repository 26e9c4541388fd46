// `pgdba pooler FILE`: the command line, the listening sockets and the signals around the workers.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace pgdba::pooler {

// `arguments` are those behind "pooler", `program` is what people type before them. The exit code: 0 help, version or an orderly end, 1 an error of use or a fatal one.
int pooler_main(const std::vector<std::string>& arguments, std::string_view program);

}  // namespace pgdba::pooler
