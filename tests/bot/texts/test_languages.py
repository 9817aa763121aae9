from bot.texts.translations import TRANSLATIONS, find_language


def test_language_is_found_by_any_tag_that_telegram_sends() -> None:
    assert find_language("en-US") == "en"
    assert find_language("xx") == "en"
    assert find_language(None) == "en"
    for language in TRANSLATIONS:
        assert find_language(language) == language
