// What a DO command may leave in its session.
//
// The server is checked after every DO for the state that a query can find. The body is read for the rest: locks,
// libraries, the seed, the functions that it calls, and the names of parameters that PostgreSQL does not list.
#pragma once

#include "base/sql_lexer.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

// `rest` is behind the word DO.
void read_do_block(sql::Lexer rest, sql::Quoting quoting, Traces& traces);

}  // namespace pgdba::pool
