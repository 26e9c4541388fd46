// The watchdog as a condition for being a primary.
//
// Invariant (K2): a server does not become or remain a primary without a required watchdog, except during a pause.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

inline constexpr const char* kWatchdogUnusable = "the required watchdog is not usable";

bool watchdog_failed(const Step& step);
bool watchdog_expires_soon(const Step& step);
bool peer_watchdog_failed(Step& step, const std::string& name);
// For a server that may write. Returns true if it is being stopped.
bool stop_for_watchdog(Step& step);

}  // namespace pgdba::ha
