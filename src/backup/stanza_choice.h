// Selects the current history among the stanzas of one cluster. Upgrades and in-place restores each begin a stanza, and
// a rollback returns to an earlier one.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "backup/span.h"

namespace pgdba::backup {

struct StanzaContent {
  Stanza stanza;
  Archive archive;
};

std::string archive_directory(const Stanza& stanza);  // in the repository

// The index of the stanza that was written last. Requires at least one. nullopt: the modification times are not
// reliable, and the backups alone do not decide.
std::optional<size_t> newest_stanza(const std::vector<StanzaContent>& stanzas);

// "shop-a1b2c3d4 (PostgreSQL 17, backups from … to …, last WAL …)"
std::string describe(const StanzaContent& content);

}  // namespace pgdba::backup
