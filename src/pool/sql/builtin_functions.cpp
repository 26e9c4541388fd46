#include "pool/sql/builtin_functions.h"

#include <array>
#include <cstdint>
#include <utility>

#include "base/sql_lexer.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kReservedWords =
    "all analyse analyze and any array as asc asymmetric both case cast check collate column constraint create "
    "current_catalog current_date current_role current_time current_timestamp current_user default deferrable desc "
    "distinct do else end except false fetch for foreign from grant group having in initially intersect into lateral "
    "leading limit localtime localtimestamp not null offset on only or order placing primary references returning "
    "select session_user some symmetric table then to trailing true union unique user using variadic when where "
    "window with ";

constexpr std::string_view kColumnNameWords =
    "between bigint bit boolean char character coalesce dec decimal exists extract float greatest grouping inout int "
    "integer interval least national nchar none nullif numeric out position precision real row setof smallint time "
    "timestamp treat trim values varchar xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces "
    "xmlparse xmlpi xmlroot xmlserialize xmltable ";

// Keywords since PostgreSQL 16 or 17. On older servers they count as built in, like the functions of newer releases.
constexpr std::string_view kNewerColumnNameWords =
    "json json_array json_arrayagg json_exists json_objectagg json_query json_scalar json_serialize json_table "
    "json_value merge_action ";

constexpr std::string_view kPrefixWords =
    "all and array asymmetric both case default distinct else fetch for from having ilike in join lateral leading "
    "like limit not offset on or placing returning select similar symmetric tablesample then to trailing using "
    "variadic when where ";

// Most of these belong to PL/pgSQL.
constexpr std::string_view kUnreservedPrefixWords =
    "absolute assert backward between by call elseif elsif escape execute forward if move next perform relative "
    "return reverse while ";

constexpr std::string_view kLocalPrefixWords =
    "content document first groups passing path range ref rows value version zone ";

constexpr std::string_view kInfixWords =
    "by escape filter ilike join materialized over repeatable set sets similar varying zone ";

constexpr std::string_view kClauseWords =
    "by case end from into join loop natural not on order returning select to using where window with ";

// The functions of PostgreSQL 18's pg_catalog that applications call. A name that is missing here only costs a check.
constexpr std::string_view kStatelessFunctions =
    "abbrev abs aclcontains acldefault aclexplode aclinsert aclremove acos acosd acosh age amvalidate any_value "
    "area array_agg array_append array_dims array_fill array_length array_lower array_ndims array_position "
    "array_positions array_prepend array_remove array_replace array_reverse array_sample array_shuffle array_sort "
    "array_to_json array_to_string array_to_tsvector array_upper ascii asin asind asinh atan atan2 atan2d atand "
    "atanh avg bit_and bit_count bit_length bit_or bit_xor bool bool_and bool_or bound_box box "
    "brin_desummarize_range brin_summarize_new_values brin_summarize_range broadcast btequalimage btrim "
    "btvarstrequalimage cardinality casefold cash_words cbrt ceil ceiling center char_length character_length chr "
    "circle clock_timestamp col_description concat concat_ws convert convert_from convert_to corr cos cosd cosh cot "
    "cotd count covar_pop covar_samp crc32 crc32c cume_dist current_database current_query current_schema "
    "current_schemas current_setting current_user currtid2 date date_add date_bin date_part date_subtract "
    "date_trunc datemultirange daterange daterange_canonical daterange_subdiff decode degrees dense_rank dexp "
    "diagonal diameter div dlog1 dlog10 dround dtrunc encode enum_first enum_last enum_range erf erfc every exp "
    "factorial family first_value float4 float8 floor format format_type gamma gcd gen_random_uuid generate_series "
    "generate_subscripts get_bit get_byte get_current_ts_config getdatabaseencoding gin_clean_pending_list "
    "gin_cmp_tslexeme gin_compare_jsonb gist_translate_cmptype_common has_any_column_privilege has_column_privilege "
    "has_database_privilege has_foreign_data_wrapper_privilege has_function_privilege has_language_privilege "
    "has_largeobject_privilege has_parameter_privilege has_schema_privilege has_sequence_privilege "
    "has_server_privilege has_table_privilege has_tablespace_privilege has_type_privilege height host hostmask "
    "icu_unicode_version inet_client_addr inet_client_port inet_merge inet_same_family inet_server_addr "
    "inet_server_port initcap int2 int4 int4inc int4multirange int4range int4range_canonical int4range_subdiff int8 "
    "int8dec int8dec_any int8inc int8inc_any int8multirange int8range int8range_canonical int8range_subdiff "
    "is_normalized isclosed isempty isfinite ishorizontal isopen isparallel isperp isvertical json_array_elements "
    "json_array_elements_text json_array_length json_build_array json_build_object json_each json_each_text "
    "json_extract_path json_extract_path_text json_object json_object_keys json_populate_record "
    "json_populate_recordset json_strip_nulls json_to_record json_to_recordset json_to_tsvector json_typeof "
    "jsonb_array_elements jsonb_array_elements_text jsonb_array_length jsonb_build_array jsonb_build_object "
    "jsonb_each jsonb_each_text jsonb_extract_path jsonb_extract_path_text jsonb_insert jsonb_object "
    "jsonb_object_keys jsonb_path_exists jsonb_path_exists_tz jsonb_path_match jsonb_path_match_tz jsonb_path_query "
    "jsonb_path_query_array jsonb_path_query_array_tz jsonb_path_query_first jsonb_path_query_first_tz "
    "jsonb_path_query_tz jsonb_populate_record jsonb_populate_record_valid jsonb_populate_recordset jsonb_pretty "
    "jsonb_set jsonb_set_lax jsonb_strip_nulls jsonb_to_record jsonb_to_recordset jsonb_to_tsvector jsonb_typeof "
    "justify_days justify_hours justify_interval lag last_value lcm lead left length lgamma like_escape line ln "
    "lo_close lo_get lo_lseek lo_lseek64 lo_open "
    "lo_tell lo_tell64 log log10 loread lower lower_inc lower_inf lpad "
    "lseg ltrim macaddr8_set7bit make_date make_interval make_time make_timestamp make_timestamptz makeaclitem "
    "masklen max md5 min min_scale mod mode multirange multirange_intersect_agg_transfn mxid_age name nameconcatoid "
    "netmask network normalize notlike now npoints nth_value ntile num_nonnulls num_nulls numeric_div_trunc "
    "numeric_exp numeric_inc numeric_ln numeric_log numeric_sqrt nummultirange numnode numrange numrange_subdiff "
    "obj_description octet_length oid oidvectortypes overlay parse_ident pclose percent_rank percentile_cont "
    "percentile_disc pg_available_extension_versions "
    "pg_available_extensions pg_available_wal_summaries pg_basetype pg_backend_pid "
    "pg_blocking_pids "
    "pg_char_to_encoding pg_client_encoding "
    "pg_collation_actual_version pg_collation_for pg_collation_is_visible pg_column_compression "
    "pg_column_is_updatable pg_column_size pg_column_toast_chunk_id pg_conf_load_time pg_config "
    "pg_control_checkpoint pg_control_init pg_control_recovery pg_control_system "
    "pg_current_logfile pg_current_snapshot pg_current_wal_flush_lsn "
    "pg_current_wal_insert_lsn pg_current_wal_lsn pg_current_xact_id_if_assigned pg_cursor "
    "pg_database_collation_actual_version pg_database_size pg_describe_object "
    "pg_encoding_max_length pg_encoding_to_char pg_event_trigger_ddl_commands pg_event_trigger_dropped_objects "
    "pg_event_trigger_table_rewrite_oid pg_event_trigger_table_rewrite_reason "
    "pg_extension_config_dump pg_extension_update_paths pg_filenode_relation pg_function_is_visible pg_get_acl "
    "pg_get_aios pg_get_backend_memory_contexts pg_get_catalog_foreign_keys pg_get_constraintdef pg_get_expr "
    "pg_get_function_arg_default pg_get_function_arguments pg_get_function_identity_arguments "
    "pg_get_function_result pg_get_function_sqlbody pg_get_functiondef pg_get_indexdef pg_get_keywords "
    "pg_get_loaded_modules pg_get_multixact_members pg_get_object_address pg_get_partition_constraintdef "
    "pg_get_partkeydef pg_get_publication_tables pg_get_replica_identity_index pg_get_replication_slots "
    "pg_get_ruledef pg_get_sequence_data pg_get_serial_sequence pg_get_shmem_allocations "
    "pg_get_shmem_allocations_numa pg_get_statisticsobjdef pg_get_statisticsobjdef_columns "
    "pg_get_statisticsobjdef_expressions pg_get_triggerdef pg_get_userbyid pg_get_viewdef pg_get_wait_events "
    "pg_get_wal_replay_pause_state pg_get_wal_resource_managers pg_get_wal_summarizer_state pg_has_role "
    "pg_hba_file_rules pg_ident_file_mappings pg_identify_object pg_identify_object_as_address "
    "pg_index_column_has_property pg_index_has_property pg_indexam_has_property "
    "pg_indexam_progress_phasename pg_indexes_size pg_input_error_info pg_input_is_valid pg_is_in_recovery "
    "pg_is_other_temp_schema pg_is_wal_replay_paused pg_isolation_test_session_is_blocked pg_jit_available "
    "pg_last_committed_xact pg_last_wal_receive_lsn pg_last_wal_replay_lsn pg_last_xact_replay_timestamp "
    "pg_listening_channels pg_lock_status pg_log_backend_memory_contexts pg_log_standby_snapshot "
    "pg_logical_slot_peek_binary_changes pg_logical_slot_peek_changes pg_ls_archive_statusdir pg_ls_dir "
    "pg_ls_logdir pg_ls_logicalmapdir pg_ls_logicalsnapdir pg_ls_replslotdir pg_ls_summariesdir pg_ls_tmpdir "
    "pg_ls_waldir pg_mcv_list_items pg_my_temp_schema pg_nextoid pg_notification_queue_usage "
    "pg_numa_available pg_opclass_is_visible pg_operator_is_visible pg_opfamily_is_visible pg_options_to_table "
    "pg_partition_ancestors pg_partition_root pg_partition_tree pg_postmaster_start_time pg_prepared_statement "
    "pg_prepared_xact pg_read_binary_file pg_read_file pg_relation_filenode pg_relation_filepath "
    "pg_relation_is_publishable pg_relation_is_updatable pg_relation_size pg_reload_conf "
    "pg_replication_origin_oid pg_replication_origin_progress pg_replication_origin_session_is_setup "
    "pg_replication_origin_session_progress "
    "pg_replication_origin_xact_reset "
    "pg_rotate_logfile pg_safe_snapshot_blocking_pids "
    "pg_sequence_last_value pg_sequence_parameters pg_settings_get_flags pg_show_all_file_settings "
    "pg_show_all_settings pg_show_replication_origin_status pg_size_bytes pg_size_pretty pg_sleep pg_sleep_for "
    "pg_sleep_until pg_snapshot_xip pg_snapshot_xmax pg_snapshot_xmin pg_split_walfile_name pg_stat_file "
    "pg_stat_get_total_analyze_time pg_stat_get_total_autoanalyze_time pg_stat_get_total_autovacuum_time "
    "pg_stat_get_total_vacuum_time pg_statistics_obj_is_visible pg_stop_making_pinned_objects pg_switch_wal "
    "pg_sync_replication_slots pg_table_is_visible pg_table_size pg_tablespace_databases pg_tablespace_location "
    "pg_tablespace_size pg_timezone_abbrevs_abbrevs pg_timezone_abbrevs_zone pg_timezone_names "
    "pg_total_relation_size pg_trigger_depth "
    "pg_ts_config_is_visible pg_ts_dict_is_visible pg_ts_parser_is_visible pg_ts_template_is_visible "
    "pg_type_is_visible pg_typeof pg_visible_in_snapshot pg_wal_lsn_diff "
    "pg_wal_summary_contents pg_walfile_name pg_walfile_name_offset pg_xact_commit_timestamp "
    "pg_xact_commit_timestamp_origin pg_xact_status phraseto_tsquery pi plainto_tsquery plpgsql_call_handler "
    "plpgsql_validator point polygon popen pow power querytree quote_ident quote_literal quote_nullable radians "
    "radius random random_normal range_agg range_intersect_agg range_intersect_agg_transfn range_merge rank "
    "regclass regexp_count regexp_instr regexp_like regexp_match regexp_matches regexp_replace "
    "regexp_split_to_array regexp_split_to_table regexp_substr regr_avgx regr_avgy regr_count regr_intercept "
    "regr_r2 regr_slope regr_sxx regr_sxy regr_syy repeat replace reverse right round row_number "
    "row_security_active row_to_json rpad rtrim scale session_user set_bit set_byte set_masklen setweight "
    "sha224 sha256 sha384 sha512 shobj_description sign similar_escape similar_to_escape sin sind sinh slope "
    "spg_poly_quad_compress split_part sqrt statement_timestamp stddev stddev_pop stddev_samp string_agg "
    "string_to_array string_to_table strip strpos substr substring sum system_user tan tand tanh text textlen "
    "timeofday timestamptz timetz timezone to_ascii to_bin to_char to_date to_hex to_json to_jsonb to_number to_oct "
    "to_regnamespace to_regoper to_regoperator to_regrole to_regtype to_regtypemod to_timestamp to_tsquery "
    "to_tsvector transaction_timestamp translate trim_array trim_scale trunc ts_debug ts_delete ts_filter "
    "ts_headline ts_lexize ts_parse ts_rank ts_rank_cd ts_token_type tsmultirange tsquery_phrase tsrange "
    "tsrange_subdiff tstzmultirange tstzrange tstzrange_subdiff tsvector_to_array "
    "txid_current_if_assigned txid_current_snapshot txid_snapshot_xip txid_snapshot_xmax txid_snapshot_xmin "
    "txid_status txid_visible_in_snapshot unicode_assigned unicode_version unistr unnest upper upper_inc upper_inf "
    "uuid_extract_timestamp uuid_extract_version uuidv4 uuidv7 var_pop var_samp variance version "
    "websearch_to_tsquery width width_bucket xml xml_is_well_formed xml_is_well_formed_content "
    "xml_is_well_formed_document xmlagg xmlcomment xmltext xmlvalidate xpath xpath_exists ";

// Aggregates, casts and operators in function notation.
constexpr std::string_view kMoreStatelessFunctions =
    "array_cat bit bpchar char extract interval json_agg json_agg_strict json_object_agg json_object_agg_strict "
    "json_object_agg_unique json_object_agg_unique_strict jsonb_agg jsonb_agg_strict jsonb_exists jsonb_exists_all "
    "jsonb_exists_any jsonb_object_agg jsonb_object_agg_strict jsonb_object_agg_unique jsonb_object_agg_unique_strict "
    "like numeric overlaps position starts_with time timestamp varbit varchar xmlexists ";

// New in PostgreSQL 19.
constexpr std::string_view kNewerStatelessFunctions =
    "error_on_null multirange_minus_multi oid8 pg_get_dsm_registry_allocations pg_get_multixact_stats "
    "pg_get_publication_sequences range_minus_multi tid_block tid_offset to_regdatabase ";

constexpr std::string_view kWritingFunctions =
    "lo_creat lo_create lo_from_bytea lo_import lo_put lo_truncate lo_truncate64 lo_unlink lowrite "
    "pg_clear_attribute_stats pg_clear_relation_stats pg_import_system_collations pg_restore_attribute_stats "
    "pg_restore_relation_stats pg_current_xact_id pg_logical_emit_message pg_notify setval txid_current "
    "pg_clear_extended_stats pg_restore_extended_stats ";

constexpr std::string_view kUnrepeatableFunctions =
    "lo_export pg_advisory_xact_lock pg_advisory_xact_lock_shared pg_backup_start pg_backup_stop "
    "pg_copy_logical_replication_slot pg_copy_physical_replication_slot pg_create_logical_replication_slot "
    "pg_create_physical_replication_slot pg_create_restore_point pg_drop_replication_slot "
    "pg_logical_slot_get_binary_changes pg_logical_slot_get_changes pg_promote pg_replication_origin_advance "
    "pg_replication_origin_create pg_replication_origin_drop pg_replication_origin_session_reset "
    "pg_replication_origin_session_setup pg_replication_slot_advance pg_try_advisory_xact_lock "
    "pg_try_advisory_xact_lock_shared pg_wal_replay_pause pg_wal_replay_resume ";

constexpr std::string_view kHoldingFunctions =
    "pg_backup_start pg_start_backup pg_replication_origin_session_setup pg_replication_origin_xact_setup ";
constexpr std::string_view kSlotFunctions =
    "pg_copy_logical_replication_slot pg_copy_physical_replication_slot pg_create_logical_replication_slot "
    "pg_create_physical_replication_slot ";

// Open addressing; names are compared without regard to case.
class NameTable {
 public:
  NameTable(std::initializer_list<std::pair<std::string_view, uint16_t>> lists) {
    for (auto [list, classes] : lists) {
      for (size_t end = list.find(' '); end != std::string_view::npos; end = list.find(' ')) {
        Slot& slot = slots_[slot_of(list.substr(0, end))];
        slot = {list.data(), static_cast<uint16_t>(end), static_cast<uint16_t>(slot.classes | classes)};
        list.remove_prefix(end + 1);
      }
    }
  }
  [[nodiscard]] uint16_t classes_of(std::string_view name) const { return slots_[slot_of(name)].classes; }

 private:
  struct Slot {
    const char* name = nullptr;
    uint16_t size = 0;
    uint16_t classes = 0;
  };

  [[nodiscard]] size_t slot_of(std::string_view name) const {
    uint32_t hash = 0;
    for (const char c : name) hash = hash * 31 + static_cast<unsigned char>(c | 0x20);
    size_t slot = hash % slots_.size();
    while (slots_[slot].size != 0 && !sql::equals_word(name, {slots_[slot].name, slots_[slot].size}))
      slot = (slot + 1) % slots_.size();
    return slot;
  }

  std::array<Slot, 4096> slots_;
};

}  // namespace

uint16_t classify_word(std::string_view word) {
  static const NameTable table{{kReservedWords, word_class::reserved},
                               {kColumnNameWords, word_class::column_name},
                               {kNewerColumnNameWords, word_class::column_name},
                               {kPrefixWords, word_class::prefix},
                               {kUnreservedPrefixWords, word_class::unreserved_prefix},
                               {kLocalPrefixWords, word_class::local_prefix},
                               {kInfixWords, word_class::infix},
                               {kClauseWords, word_class::clause},
                               {kStatelessFunctions, word_class::stateless},
                               {kMoreStatelessFunctions, word_class::stateless},
                               {kNewerStatelessFunctions, word_class::stateless},
                               {kWritingFunctions, word_class::writing},
                               {kUnrepeatableFunctions, word_class::unrepeatable},
                               {kHoldingFunctions, word_class::holding},
                               {kSlotFunctions, word_class::creates_slot}};
  return table.classes_of(word);
}

bool depends_on_server(std::string_view name, bool called) {
  if (name.starts_with("pg_")) {
    return !sql::equals_any_word(name, {"pg_catalog", "pg_column_size", "pg_input_is_valid", "pg_size_bytes",
                                        "pg_size_pretty", "pg_sleep", "pg_sleep_for", "pg_typeof"});
  }
  if (sql::equals_any_word(name, {"current_date", "current_time", "current_timestamp", "information_schema",
                                  "localtime", "localtimestamp"}))
    return true;
  constexpr auto kPrefixes =
      std::to_array<std::string_view>({"brin_", "gin_clean", "inet_client_", "inet_server_", "lo_", "txid_"});
  return called && (std::ranges::any_of(kPrefixes, [&](std::string_view each) { return name.starts_with(each); }) ||
                    sql::equals_any_word(name, {"age", "clock_timestamp", "current_query", "current_setting", "loread",
                                                "mxid_age", "now", "set_config", "statement_timestamp", "system_user",
                                                "timeofday", "transaction_timestamp", "uuidv7", "version"}));
}

bool reads_setting_or_role(std::string_view name) {
  return (name.starts_with("has_") && name.ends_with("_privilege")) || name.ends_with("_is_visible") ||
         name.starts_with("to_reg") ||
         sql::equals_any_word(
             name, {"current_setting", "set_config", "pg_settings", "pg_show_all_settings", "current_user",
                    "current_role", "session_user", "user", "getpgusername", "current_schema", "current_schemas",
                    "pg_has_role", "row_security_active", "get_current_ts_config", "pg_client_encoding"});
}

}  // namespace pgdba::pool
