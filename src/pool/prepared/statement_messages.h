// Protocol messages that name a prepared statement of a server connection.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

#include "pool/connection/batch.h"
#include "pool/prepared/statements.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

// A name that is in use only during a DEALLOCATE.
inline const std::array<char, kServerNameSize + 1> kNobody = server_name_of({});

// Close, Describe and Parse of a statement begin alike.
inline void append_named(Batch& batch, char type, std::string_view kind,
                         const std::array<char, kServerNameSize + 1>& name, size_t rest) {
  char* at = batch.own(wire::kHeadSize + kind.size() + name.size());
  at[0] = type;
  wire::store_u32(at + 1, static_cast<uint32_t>(wire::kMinLength + kind.size() + name.size() + rest));
  at = std::copy(kind.begin(), kind.end(), at + wire::kHeadSize);
  std::copy(name.begin(), name.end(), at);
}

}  // namespace pgdba::pool
